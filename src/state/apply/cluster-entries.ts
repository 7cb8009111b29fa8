import { v2DataObstacle } from "../../base/old-etcd.ts";
import type { InternalRaftRequest } from "../../proto/gen/etcdserverpb.ts";
import type { Entry } from "../../raft/types.ts";
import type { Backend } from "../../storage/backend/backend.ts";
import { isLowerVersion, parseVersion } from "../../storage/schema/version.ts";
import { writeClusterVersion, writeDowngrade } from "../../storage/schema/cluster-info.ts";
import { writeMember } from "../../storage/schema/members.ts";
import type { AuthStore } from "../auth/auth-store.ts";
import type { RequestError } from "../kv/errors.ts";
import type { Membership } from "../membership/membership.ts";
import type { ApplyEvents } from "./results.ts";
import { applySettingsChange } from "./settings-entries.ts";
import type { V2Entry } from "./v2-entry.ts";

/** Entries that change no state: reads, and etcd's test entry. */
const WITHOUT_EFFECT: ReadonlySet<string> = new Set(["range", "downgradeVersionTest"]);

/** The request inside an entry of the log. */
export type EntryRequest = NonNullable<InternalRaftRequest["request"]>;

interface ClusterEntriesOptions {
  readonly backend: Backend;
  readonly membership: Membership;
  readonly authStore: AuthStore;
  readonly events: ApplyEvents;
}

/** Applies entries about the cluster: its version, downgrades, settings and member attributes. */
export class ClusterEntries {
  readonly #options: ClusterEntriesOptions;

  constructor(options: ClusterEntriesOptions) {
    this.#options = options;
  }

  /**
   * Applies the request. Returns the reason if it is refused, and otherwise null.
   * @throws Error for entries that this version does not know.
   */
  apply(entry: Entry, request: EntryRequest): RequestError | null {
    if (request.case === "clusterVersionSet") {
      const { membership } = this.#options;
      if (isLowerVersion(request.value.ver, membership.clusterVersion)) {
        membership.downgradeIndex = entry.index;
      }
      this.#setClusterVersion(request.value.ver);
    } else if (request.case === "clusterMemberAttrSet") {
      const { memberID, memberAttributes } = request.value;
      const { name = "", clientUrls = [] } = memberAttributes ?? {};
      this.#publish(memberID, name, clientUrls);
    } else if (request.case === "downgradeInfoSet") {
      const error = this.#setDowngrade(request.value.enabled ? request.value.ver : null);
      if (error !== null) return error;
    } else if (request.case === "settingsChange") {
      const error = applySettingsChange(this.#options, entry.index, request.value);
      if (error !== null) return error;
      this.#options.events.onSettingsChange?.();
    } else if (!WITHOUT_EFFECT.has(request.case)) {
      throw new Error(
        `entry ${entry.index} of the log is a ${request.case} request, which this version does ` +
          "not support: skipping it would lose an acknowledged write",
      );
    }
    return null;
  }

  /** @throws Error for v2 data, which an etcd member has acknowledged. etcd 3.6 stops too. */
  applyV2(index: number, entry: V2Entry): void {
    if (entry.kind === "data") {
      const { message, remedy } = v2DataObstacle(`entry ${index} of the log`, [entry.path]);
      throw new Error(`${message}. ${remedy}`);
    }
    if (entry.kind === "clusterVersion") this.#setClusterVersion(entry.version);
    else if (entry.kind === "publish") this.#publish(entry.memberId, entry.name, entry.clientUrls);
  }

  #setClusterVersion(version: string): void {
    const { membership, backend, events } = this.#options;
    membership.clusterVersion = version;
    writeClusterVersion(backend, version);
    events.onClusterChange();
  }

  #setDowngrade(target: string | null): RequestError | null {
    const { membership, backend } = this.#options;
    if (target !== null && parseVersion(target) === null) return "downgradeVersionFormat";
    // With a feature enabled all members are Skein, so all of them refuse the entry.
    if (target !== null && membership.features.length > 0) return "downgradeWithFeatures";
    membership.downgradeTarget = target;
    writeDowngrade(backend, { isEnabled: target !== null, targetVersion: target ?? "" });
    return null;
  }

  #publish(id: bigint, name: string, clientUrls: readonly string[]): void {
    const { membership, events } = this.#options;
    membership.publish(id, name, clientUrls);
    this.#storeMember(id);
    events.onClusterChange();
  }

  #storeMember(id: bigint): void {
    const member = this.#options.membership.get(id);
    if (member !== undefined) writeMember(this.#options.backend, member);
  }
}
