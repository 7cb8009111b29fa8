/**
 * Log entries that change Skein's replicated settings. etcd panics on them
 * (docs/design/consensus.md#opt-in-features).
 */
import { CAPABILITIES, DELETE_DENIAL, FEDERATION } from "../../proto/features.ts";
import {
  type ClusterSettings,
  decodeSettingsChange,
  type DeleteDenial,
  type Enable,
  type SettingsChange,
  sizeClusterSettings,
} from "../../proto/gen/skeinpb.ts";
import { type Entry, EntryType } from "../../raft/types.ts";
import type { Backend, BackendReader } from "../../storage/backend/backend.ts";
import { readRole } from "../../storage/schema/auth.ts";
import {
  ensureSettingsRecord,
  readSettings,
  writeSettings,
} from "../../storage/schema/settings.ts";
import { type AuthStore, ROOT } from "../auth/auth-store.ts";
import { isSameRange, isValidRange } from "../auth/permissions.ts";
import type { RequestError } from "../kv/errors.ts";
import type { Membership } from "../membership/membership.ts";

/** Each change rewrites the whole record in one step. This is room for thousands of rules. */
const SETTINGS_BYTES_MAX = 256 * 1024;
/** The tag of InternalRaftRequest.settings_change, with which such an entry begins. */
const ENTRY_TAG = [0xfa, 0x7f] as const;

/** One change of the settings. */
export type Change = NonNullable<SettingsChange["change"]>;

/** The new settings, the reason for refusing the change, or null if it changes nothing. */
type Plan = ClusterSettings | RequestError | null;

interface SettingsContext {
  readonly backend: Backend;
  readonly membership: Membership;
  readonly authStore: AuthStore;
}

/** Decides a change without making it. It runs before the proposal, and again at apply. */
export function planChange(reader: BackendReader, membership: Membership, change: Change): Plan {
  const settings = readSettings(reader);
  switch (change.case) {
    case "enable":
      return planEnable(settings, membership, change.value);
    case "disable":
      if (change.value.name === FEDERATION && membership.hasOtherClusters) return "federationInUse";
      return planDisable(settings, change.value.name);
    case "denyDelete":
      return planDenial(settings, reader, change.value);
    case "allowDelete": {
      const kept = settings.deleteDenials.filter((each) => !isSameDenial(each, change.value));
      if (kept.length === settings.deleteDenials.length) return "denialNotFound";
      return { ...settings, deleteDenials: kept };
    }
  }
}

/** Decodes a SettingsChange; null if it needs a newer binary. @throws ProtoError */
export function readKnownChange(bytes: Uint8Array): Change | null {
  const { change = null } = decodeSettingsChange(bytes, 0, bytes.length);
  return change?.case === "enable" && !CAPABILITIES.includes(change.value.name) ? null : change;
}

/**
 * Applies the encoded SettingsChange of entry `index`. Returns the error, or null on success.
 * @throws Error if the change needs a newer binary. The member must then stop.
 */
export function applySettingsChange(
  { backend, membership, authStore }: SettingsContext,
  index: number,
  bytes: Uint8Array,
): RequestError | null {
  const change = readKnownChange(bytes);
  if (change === null) {
    throw new Error(
      `entry ${index} of the log uses a feature that this version does not support. ` +
        "Start the directory with a newer version of Skein.",
    );
  }
  const plan = planChange(backend, membership, change);
  if (plan === null || typeof plan === "string") return plan;
  writeSettings(backend, plan);
  keepEtcdOut({ backend, membership }, index);
  membership.features = plan.features;
  if (change.case === "denyDelete" || change.case === "allowDelete") authStore.denialsChanged();
  return null;
}

/**
 * Call for an entry that etcd cannot replay. etcd cannot open the database until a snapshot of the
 * log covers entry `index`, and the replica has deleted the settings record.
 */
export function keepEtcdOut(
  { backend, membership }: Pick<SettingsContext, "backend" | "membership">,
  index: number,
): void {
  membership.unreplayableIndex = index;
  ensureSettingsRecord(backend);
}

/** The index of the last settings entry at or below `appliedIndex`; 0 if there is none. */
export function lastSettingsIndex(entries: readonly Entry[], appliedIndex: number): number {
  const isMatch = ({ index, type, data }: Entry): boolean =>
    index <= appliedIndex &&
    type === EntryType.normal &&
    data[0] === ENTRY_TAG[0] &&
    data[1] === ENTRY_TAG[1];
  return entries.findLast(isMatch)?.index ?? 0;
}

function planEnable(settings: ClusterSettings, membership: Membership, enable: Enable): Plan {
  const { name, members } = enable;
  if (settings.features.includes(name)) return null;
  if (membership.downgradeTarget !== null) return "downgradeInProgress";
  const capable = members.filter(({ capabilities }) => capabilities.includes(name));
  const ids = new Set(capable.map(({ id }) => id));
  const isCovered = membership.list().every(({ id }) => ids.has(id));
  // All clusters of a federation must decide alike, and each has other members.
  if (!isCovered && !settings.features.includes(FEDERATION)) return "membersChanged";
  return { ...settings, features: [...settings.features, name] };
}

function planDisable(settings: ClusterSettings, name: string): Plan {
  if (!settings.features.includes(name)) return null;
  if (name === DELETE_DENIAL && settings.deleteDenials.length > 0) return "denialsExist";
  return { ...settings, features: settings.features.filter((each) => each !== name) };
}

function planDenial(settings: ClusterSettings, reader: BackendReader, denial: DeleteDenial): Plan {
  if (!settings.features.includes(DELETE_DENIAL)) return "denialDisabled";
  if (denial.role === ROOT) return "denialOfRoot";
  if (!isValidRange(denial)) return "denialRangeEmpty";
  if (readRole(reader, denial.role) === null) return "roleNotFound";
  if (settings.deleteDenials.some((each) => isSameDenial(each, denial))) return null;
  const next = { ...settings, deleteDenials: [...settings.deleteDenials, denial] };
  return sizeClusterSettings(next) > SETTINGS_BYTES_MAX ? "settingsTooLarge" : next;
}

function isSameDenial(a: DeleteDenial, b: DeleteDenial): boolean {
  return a.role === b.role && isSameRange(a, b);
}

/**
 * True in a federation, whose clusters share their revisions, so that only a promotion may bump
 * them. A standby counts even before it has its first copy of the primary's database.
 */
export function hasSharedRevisions(
  database: BackendReader | null,
  config: { readonly federation: { readonly standbyOf: readonly string[] } },
): boolean {
  if (config.federation.standbyOf.length > 0) return true;
  return database !== null && readSettings(database).features.includes(FEDERATION);
}
