import { LogThrottle } from "../platform/log-throttle.ts";
import type { MemoryAccount } from "../platform/sched/memory-budget.ts";
import type { ProcessPlatform } from "../platform/sched/resources.ts";
import type { Site } from "../proto/gen/federationpb.ts";
import type { MemberConfig } from "../replica/config.ts";
import type { KeySpaceHost } from "../replica/key-space/host.ts";
import type { Change, FederatedState } from "./state.ts";

/** A switch-over or an election causes shorter problems, which need no attention. */
const LOG_AFTER_MS = 2000;
/** Attempts are repeated several times a second, and an outage may last for days. */
const LOG_INTERVAL_MS = 30_000;

/** What all parts of a member's federation share. */
export interface Context {
  readonly platform: ProcessPlatform;
  readonly config: MemberConfig;
  readonly host: KeySpaceHost;
  readonly state: FederatedState;
  /** The primary admits no more requests while its queue fills this account. */
  readonly memory: MemoryAccount;
  /** The time limit of a client's request, in ms. */
  readonly timeoutMs: number;
  /** The request id of an entry that this member has proposed; 0 for another member's entry. */
  ownRequestId(data: Uint8Array): number;
  /** Monotonic ms. */
  now(): number;
  /**
   * Proposes a control entry for the present epoch to this cluster's log. `done` is called later,
   * with true if it was applied here, which does not mean that it had an effect. Returns false if
   * the log takes nothing now.
   */
  propose(change: Change, done?: (isApplied: boolean) => void): boolean;
  /** Like `propose`, but returns false unless this member leads. It is never passed on. */
  proposeAsLeader(change: Change, done: (isApplied: boolean) => void): boolean;
  /** Calls back when this member has all that its own cluster has committed, or cannot tell. */
  afterLocalRead(done: (isCurrent: boolean) => void): void;
  /** True if this member may now answer for the primary: writes, reads and lease renewals. */
  mayServe(): boolean;
  /** True if this cluster is a standby, or is meant to become one. */
  isStandby(): boolean;
  /** This cluster as the others should know it. */
  ownSite(): Site;
  /** Has `update` of all parts called soon, outside of apply. */
  wake(): void;
}

/** True if the member has a leader, and has applied all that earlier leaders have committed. */
export function hasAppliedTerm({ group }: Pick<KeySpaceHost, "group">): boolean {
  return group.leader !== 0n && group.appliedTerm === group.term;
}

/** True if a quorum answers, but its disks have stored nothing for long. */
export function cannotCommit({ group: { availability } }: KeySpaceHost): boolean {
  return availability.isCommitStalled || availability.lasting === "needed-disk";
}

/** True if this member's slow disk delays a standby, which could use another member instead. */
export function delaysStandbys({ host, state, ownSite }: Context): boolean {
  const isSlow = host.group.availability.lasting === "own-disk";
  return isSlow && state.isPrimary && ownSite().urls.length > 1;
}

/** See `Context.ownSite`. */
export function ownSiteOf(host: KeySpaceHost, { stored, shared }: FederatedState): Site {
  const { config, membership, clusterId } = host;
  const { name, advertiseUrls } = config.federation;
  const voters = membership.list().filter(({ isLearner }) => !isLearner);
  const own = stored ?? { id: 0, name: name || clusterId.toString(16) };
  const recorded = shared?.sites.find(({ id }) => id === own.id)?.voters ?? [];
  return {
    id: own.id,
    name: own.name,
    urls: advertiseUrls.length > 0 ? [...advertiseUrls] : voters.flatMap((each) => each.clientUrls),
    clusterId,
    voters: voters.map(({ id }) => id.toString(16)),
    isForced: hasLeftBehindAny(host, recorded),
  };
}

/** True if a forced start of this cluster has removed one of `voters`, which are hexadecimal. */
export function hasLeftBehindAny({ membership, forks }: KeySpaceHost, voters: string[]): boolean {
  return membership.removed.some(
    (id) => forks.isForceRemoved(id) && voters.includes(id.toString(16)),
  );
}

/** A random id from 1 to 2^53 - 1. */
export function newId({ random }: Pick<ProcessPlatform, "random">): number {
  return (random.uint32() >>> 11) * 2 ** 32 + (random.uint32() || 1);
}

/** The latest problem of one part. It is shown in the status, and logged now and then. */
export class Problem {
  text = "";
  readonly #context: Pick<Context, "platform" | "now">;
  readonly #message: string;
  #beganMs = 0;
  readonly #logThrottle = new LogThrottle(LOG_INTERVAL_MS);

  constructor(context: Pick<Context, "platform" | "now">, message: string) {
    this.#context = context;
    this.#message = message;
  }

  /** Empty clears it. */
  set(text: string): void {
    const nowMs = this.#context.now();
    if (this.text === "") this.#beganMs = nowMs;
    this.text = text;
    if (text === "" || nowMs - this.#beganMs < LOG_AFTER_MS) return;
    if (!this.#logThrottle.isDue(nowMs)) return;
    this.#context.platform.logger.log("warn", this.#message, { error: text });
  }
}
