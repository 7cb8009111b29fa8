import type { Group } from "../../consensus/group/group.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import type { Dispatcher } from "../../rpc/dispatcher.ts";
import type { MemberChanges } from "../../service/cluster/member-changes.ts";
import type { KeySpace } from "../../service/key-space.ts";
import type { LeaseKeeper } from "../../service/lease/lease-keeper.ts";
import type { PeerLeases } from "../../service/lease/peer-leases.ts";
import type { SharedParts } from "../../service/shared-parts.ts";
import type { WatchService } from "../../service/watch/watch-service.ts";
import type { Stores } from "../../state/apply/stores.ts";
import type { MemberConfig } from "../config.ts";
import type { RequestObserver } from "../metrics/request-metrics.ts";
import type { ForkGuard } from "../peers/fork-guard.ts";
import type { ReplicaStorage } from "../storage/replica-storage.ts";

/**
 * All that a key space may use of its replica. The fields are complete when the key space is built.
 * The functions at the end must not be called before its constructor has returned.
 */
export interface KeySpaceHost extends Stores {
  readonly platform: ProcessPlatform;
  readonly config: MemberConfig;
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly dispatcher: Dispatcher;
  readonly storage: Pick<
    ReplicaStorage,
    "backend" | "committer" | "quota" | "versionText" | "compact" | "defragment"
  >;
  readonly group: Pick<
    Group,
    | "leader"
    | "isLeader"
    | "term"
    | "appliedTerm"
    | "lastIndex"
    | "appliedIndex"
    | "unapplied"
    | "availability"
  >;
  readonly service: SharedParts;
  /** Forwards lease requests to the leader of this cluster. */
  readonly leaderLeases: LeaseKeeper;
  readonly forks: ForkGuard;
  /** The directory for files that an operator should read. */
  readonly reportsDir: string;
  /** Where to put a complete database for `replaceDatabase`. */
  readonly seedPath: string;

  readonly watch: () => Pick<WatchService, "hub" | "published">;
  readonly peerLeases: () => Pick<PeerLeases, "renew">;
  readonly memberChanges: () => Pick<MemberChanges, "promoteHere" | "demote">;
  /** Records the latency of a KV request that the key space has answered itself. */
  readonly observeRequest: RequestObserver;
  /** Makes `next` the replica's key space. It must have the same `storage`. */
  readonly replaceKeySpace: (next: KeySpace) => void;
  /** Stops this replica, so that the next one adopts the file at `seedPath` as its database. */
  readonly replaceDatabase: () => void;
  /** The member cannot continue. */
  readonly onFatal: (error: Error) => void;
}
