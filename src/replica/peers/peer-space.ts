import type { Platform } from "../../platform/platform.ts";
import { pollPeers } from "../../service/cluster/peer-poll.ts";
import { transfereeTarget } from "../../service/cluster/transferee-check.ts";
import { readProblems, refusalProblem } from "../../service/cluster/transferee-problem.ts";
import { DISK_FULL } from "../../service/maintenance/no-space-alarm.ts";
import type { DiskSpace } from "../../state/apply/quota.ts";
import type { Membership } from "../../state/membership/membership.ts";

/** The disk reserve lasts much longer than this, in ms. */
const POLL_INTERVAL_MS = 500;

export interface PeerSpaceOptions {
  readonly platform: Pick<Platform, "clock" | "network">;
  readonly memberId: bigint;
  readonly membership: Pick<Membership, "list">;
  readonly disk: DiskSpace;
}

/**
 * Tells a member whose disk is almost full whether the other voters form a quorum with free space.
 * A refusal would then save nothing, because the member replicates their clients' writes anyway.
 */
export class PeerSpace {
  readonly #options: PeerSpaceOptions;
  /** The voters whose last answer reported a full disk. etcd never reports one. */
  readonly #short = new Set<bigint>();
  #nextPollMs = Infinity;
  #isPolling = false;

  constructor(options: PeerSpaceOptions) {
    this.#options = options;
  }

  /** Call while this member's disk is almost full. The first call starts the polls. */
  readonly hasQuorumWithSpace = (): boolean => {
    const { memberId, membership } = this.#options;
    if (this.#nextPollMs === Infinity) this.#nextPollMs = 0;
    const voters = membership.list().filter(({ isLearner }) => !isLearner);
    const withSpace = voters.filter(({ id }) => id !== memberId && !this.#short.has(id));
    return 2 * withSpace.length > voters.length;
  };

  /** Call once per tick. */
  tick(): void {
    const { platform, memberId, membership, disk } = this.#options;
    const nowMs = platform.clock.monotonicMs();
    if (this.#isPolling || nowMs < this.#nextPollMs) return;
    this.#nextPollMs = disk.isShort ? nowMs + POLL_INTERVAL_MS : Infinity;
    if (!disk.isShort) return this.#short.clear();
    this.#isPolling = true;
    const members = membership.list().filter(({ isLearner }) => !isLearner);
    pollPeers(platform, {
      path: transfereeTarget(0, []),
      members,
      ownId: memberId,
      onResponse: (at, response) => {
        if (response === null) return;
        const { id } = members[at]!;
        if (readProblems(response.body).includes(refusalProblem(DISK_FULL.name)))
          this.#short.add(id);
        else this.#short.delete(id);
      },
      done: () => void (this.#isPolling = false),
    });
  }
}
