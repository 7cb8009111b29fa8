/** Pure rules about the record that all clusters of a federation share. */
import { assert } from "../base/assert.ts";
import type { Epoch, Progress, Shared, Site, Step } from "../proto/gen/federationpb.ts";
import { type ConfigureRequest, SynchronousState } from "../proto/gen/skeinpb.ts";
import { beginHistory, epochOf, noteSplit } from "./history.ts";

/** Epochs that the record remembers. */
const EPOCHS_MAX = 32;
/**
 * Removed sites that the record remembers. Few clusters keep running for long after their removal.
 */
const REMOVED_MAX = 32;
/**
 * Stands for a synchronous standby that was removed and has no successor yet. No site has this id,
 * because the low 32 bits of a random id are never 0.
 */
export const VACANT = 2 ** 32;

/**
 * The longest duration of a standby's promise not to take over. A standby cannot take over for one
 * such duration after each start, so it must stay short even if the witness's TTL is long.
 */
const PROMISE_MAX_MS = 10_000;

/** The fields that tell a cluster from other clusters, and from its own copies. */
export type SiteIdentity = Pick<Site, "id" | "urls" | "voters">;

/** The part of the witness's record on which a primary without its lease relies. */
export interface Roster {
  /** The only clusters that may swap the record. The primary needs a promise from each. */
  readonly standbys: readonly SiteIdentity[];
  /** For how long a promise binds a standby. */
  readonly promiseMs: number;
}

/** The length of a promise in ms. It is at most the TTL of the lease, and 0 without a witness. */
export function promiseMsOf({ witness }: Shared): number {
  return Math.min(1000 * (witness?.ttlSeconds ?? 0), PROMISE_MAX_MS);
}

/** The roster that the witness should have. */
export function rosterOf(shared: Shared): Roster {
  const standbys = shared.sites
    .filter(({ id }) => id !== epochOf(shared).primary)
    .map(({ id, urls, voters }) => ({ id, urls, voters }));
  return { standbys, promiseMs: promiseMsOf(shared) };
}

/** The site with this id or name. */
export function findSite({ sites }: Shared, key: number | string): Site | undefined {
  return sites.find(({ id, name }) => id === key || name === key);
}

/** The name of a site, for messages. */
export function nameOf(shared: Shared, id: number): string {
  if (id === VACANT) return shared.mode!.standby;
  return findSite(shared, id)?.name ?? "a removed cluster";
}

/** The id of the standby that the operator wants writes to wait for; 0 in asynchronous mode. */
export function wantedStandby(shared: Shared): number {
  const name = shared.mode?.standby ?? "";
  return name === "" ? 0 : (findSite(shared, name)?.id ?? VACANT);
}

/** True if writes wait for this site, or will once it has caught up. */
export function isSynchronousStandby(shared: Shared, id: number): boolean {
  return id === shared.waitsFor || id === wantedStandby(shared);
}

/**
 * True if `site` has the name of the synchronous standby, and may be another cluster. It would
 * acknowledge writes that the operator believes to be at that standby. A copy of the standby's
 * directories has the same id too, so only its URLs tell it apart. A member that was started with
 * `--force-new-cluster` differs from the majority that it has left only in its voters.
 */
export function isNamesake(shared: Shared, site: Site): boolean {
  const holder = findSite(shared, site.name);
  if (holder === undefined || site.id === epochOf(shared).primary) return false;
  if (holder.id !== site.id) return isSynchronousStandby(shared, holder.id);
  return !isSameCluster(holder, site) && holder.id === shared.waitsFor;
}

/** True if `site` is the cluster `known`, and neither a copy of it nor a part that has left it. */
export function isSameCluster(known: SiteIdentity, site: SiteIdentity): boolean {
  const isElsewhere = known.urls.length > 0 && !known.urls.some((url) => site.urls.includes(url));
  const isSplit = hasQuorumWithout(known, site) || hasQuorumWithout(site, known);
  return known.id === site.id && !isElsewhere && !isSplit;
}

/** True if `site` can run without the voters of `other`. A change of one voter keeps it false. */
function hasQuorumWithout(site: SiteIdentity, other: SiteIdentity): boolean {
  return 2 * site.voters.filter((id) => !other.voters.includes(id)).length > site.voters.length;
}

/** True if the record has this site with its present URLs and voters. */
export function isRegistered(shared: Shared, { id, urls, voters }: Site): boolean {
  const known = findSite(shared, id);
  return known?.urls.join() === urls.join() && known.voters.join() === voters.join();
}

/**
 * Starts `epoch`. After a fail-over, the new primary waits for no standby until the synchronous one
 * has caught up with it.
 */
export function beginEpoch(shared: Shared, epoch: Epoch): void {
  const { mode } = shared;
  assert(epoch.number > epochOf(shared).number, "federation: the epoch does not increase");
  if (mode !== undefined && findSite(shared, mode.standby)?.id === epoch.primary) {
    mode.standby = findSite(shared, epoch.previousPrimary)?.name ?? "";
  }
  shared.epochs = [...shared.epochs, epoch].slice(-EPOCHS_MAX);
  shared.sourceIndex = epoch.start!.index;
  shared.ended = false;
  shared.successor = 0;
  shared.state = SynchronousState.OFF;
  // The clusters that continue with this epoch may have seen different steps of the previous epoch.
  shared.waitsFor = 0;
  shared.waitsSince = 0;
  shared.generation = 1;
  beginHistory(shared);
  if (epoch.isSynchronous) beginWaiting(shared);
  if (epoch.removesWitness) removeWitness(shared);
}

/** Makes writes wait for the wanted standby from now on, unless they wait already. */
function beginWaiting(shared: Shared): void {
  if (shared.state !== SynchronousState.OFF || wantedStandby(shared) === 0) return;
  shared.state = SynchronousState.JOINING;
  shared.waitsFor = wantedStandby(shared);
  shared.waitsSince = shared.sequence;
}

/**
 * Adds or updates a site. It replaces an earlier standby of its name.
 *
 * Invariant: another standby gets the name of the synchronous one only after `remove`.
 */
export function join(shared: Shared, site: Site): void {
  const { primary, previousPrimary } = epochOf(shared);
  if (site.id !== primary && findSite(shared, site.name)?.id === primary) return;
  if (isNamesake(shared, site)) return;
  if (site.isForced && site.id === primary && !isRegistered(shared, site))
    noteSplit(shared, site.voters);
  // A cluster that had lost this name was promoted. It must not wait for itself.
  if (site.id === primary && shared.mode?.standby === site.name)
    shared.mode.standby = findSite(shared, previousPrimary)?.name ?? "";
  const others = shared.sites.filter(({ id, name }) => id !== site.id && name !== site.name);
  shared.sites = [...others, site].sort((a, b) => (a.name < b.name ? -1 : 1));
  shared.removed = shared.removed.filter((id) => id !== site.id);
}

/**
 * Removes the site of this name. `removalProblem` must be null. If it is the synchronous standby,
 * writes wait for the next cluster that joins with its name.
 */
export function remove(shared: Shared, name: string): void {
  shared.removed = [...shared.removed, findSite(shared, name)!.id].slice(-REMOVED_MAX);
  shared.sites = shared.sites.filter((site) => site.name !== name);
}

/** Why the site cannot be removed, or null. */
export function removalProblem(shared: Shared, name: string): string | null {
  const site = findSite(shared, name);
  if (site === undefined) return unknownSite(shared, name);
  return site.id === epochOf(shared).primary ? `${name} is the primary; switch over first` : null;
}

/** True if the primary has stepped down because it heard of a later epoch. */
export function isSuperseded({ ended, successor }: Shared): boolean {
  return ended && successor === 0;
}

/** The message for a name that no cluster has. */
export function unknownSite({ sites }: Shared, name: string): string {
  return `no cluster is called "${name}"; there are ${sites.map((site) => site.name).join(", ")}`;
}

/** Why the change cannot be made, or null. */
export function configurationProblem(shared: Shared, { change }: ConfigureRequest): string | null {
  if (change === undefined) return "the request changes nothing";
  if (change.case === "witness") {
    const isReplaced = change.value.endpoints.length > 0 && shared.witness !== undefined;
    return isReplaced ? "there is a witness already; remove it first" : null;
  }
  const { standby } = change.value;
  if (standby === "") return null;
  const site = findSite(shared, standby);
  if (site === undefined) return unknownSite(shared, standby);
  return site.id === epochOf(shared).primary ? `${standby} is the primary, not a standby` : null;
}

/** Records the mode or witness that the operator wants. `takeStep` then moves there safely. */
export function configure(shared: Shared, request: ConfigureRequest): void {
  const { change, force } = request;
  if (change === undefined || configurationProblem(shared, request) !== null) return;
  shared.generation += 1;
  if (change.case === "mode") {
    shared.mode = change.value;
    beginWaiting(shared);
  } else if (change.value.endpoints.length > 0) shared.witness = change.value;
  else if (force) removeWitness(shared);
  else shared.witnessRetiring = shared.witness !== undefined;
}

/**
 * Takes a step towards the wanted mode, unless the record has changed since the step was planned.
 */
export function takeStep(shared: Shared, step: Step): void {
  if (step.generation !== shared.generation) return;
  shared.generation += 1;
  if (step.removesWitness) {
    // This step outlasts the epoch, so it counts like a change of the configuration.
    shared.sequence += 1;
    return removeWitness(shared);
  }
  shared.state = step.state;
  shared.waitsFor = step.waitsFor;
  if (step.state === SynchronousState.JOINING) shared.waitsSince = shared.sequence;
  if (step.state === SynchronousState.OFF) shared.released = shared.sequence;
}

/** Releases the requests that the synchronous standby has. */
export function acknowledge(shared: Shared, { site, sequence }: Progress): void {
  if (site !== shared.waitsFor || sequence > shared.sequence) return;
  shared.released = Math.max(shared.released, sequence);
  if (shared.state !== SynchronousState.JOINING || sequence < shared.waitsSince) return;
  shared.state = SynchronousState.ACTIVE;
  shared.generation += 1;
}

function removeWitness(shared: Shared): void {
  shared.witness = undefined;
  shared.witnessRetiring = false;
}
