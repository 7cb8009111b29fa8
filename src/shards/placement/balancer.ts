// The control group's side of placement: its leader plans moves and chooses the voters
// (docs/design/shards.md#placement).

import type { Clock } from "../../platform/clock.ts";
import type { Logger } from "../../platform/logger.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import type { MemberConfig } from "../../replica/config.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import type { Control } from "../node/control.ts";
import type { Layout } from "../protocol/layout.ts";
import type { CompactionHolds } from "../store/compaction-holds.ts";
import { type Health, type PlanMember, planMoves, planSplit } from "./planner.ts";
import { planVoters, type VoterCandidate } from "./voters.ts";

/**
 * A group without shards stays for this many election timeouts, to answer the requests in flight.
 */
const REMOVAL_TIMEOUTS = 2;

/** What the balancer needs of the `Splitter`. */
export interface GroupSplits {
  readonly isBusy: boolean;
  split(group: number): void;
}

export interface BalancerOptions {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly config: MemberConfig;
  readonly layout: Layout;
  readonly holds: CompactionHolds;
  /** A Raft snapshot of the control group replaces these three. */
  readonly splitter: () => GroupSplits;
  readonly host: () => KeySpaceHost;
  readonly control: () => Control;
  readonly isReachable: (member: bigint) => boolean;
}

/** Runs on every member. All that it proposes is checked again when it is applied. */
export class Balancer {
  readonly #options: BalancerOptions;
  /**
   * Since when each member has been unreachable. Only the leader measures this, because a follower
   * may itself be cut off.
   */
  readonly #awaySinceMs = new Map<bigint, number>();
  /** The voters, oldest first, so that the member that was just promoted is not demoted. */
  #voters: readonly bigint[] = [];
  /** Where a request is in flight. A replica that was replaced may never answer. */
  #proposingTo: Control | null = null;
  #changingVotersAt: Control | null = null;
  #nextCheckMs = 0;
  /** The checks that have found each group without shards. */
  #unusedChecks = new Map<number, number>();

  constructor(options: BalancerOptions) {
    this.#options = options;
  }

  /** Call at every heartbeat interval. */
  tick(): void {
    const { clock, config, control } = this.#options;
    const { group, memberId, membership } = this.#options.host();
    const { placement } = control();
    const member = memberId;
    const zone = config.shardZone;
    if (!group.isLeader) this.#awaySinceMs.clear();
    if (this.#proposingTo === control()) return;
    if (group.leader === 0n || membership.get(member) === undefined) return;
    if (placement.zoneOf(member) !== zone) return this.#propose({ start: { member, zone } });
    const nowMs = clock.monotonicMs();
    const isDue = nowMs >= this.#nextCheckMs;
    if (!group.isLeader || !(isDue || placement.moves.size > 0)) return;
    const members = this.#members(nowMs);
    this.#moveReplicas(members);
    if (!isDue) return;
    this.#nextCheckMs = nowMs + config.electionTimeoutMs;
    if (this.#changingVotersAt !== control()) this.#changeVoters(members);
    if (this.#proposingTo !== control()) this.#changeGroups(members);
  }

  /**
   * Removes what a split has left, or begins the next one. So one group at most is stored twice.
   */
  #changeGroups(members: readonly PlanMember[]): void {
    const { control, splitter, holds } = this.#options;
    const { placement, ledger } = control();
    const { routing } = ledger;
    if (splitter().isBusy) return;
    const unused = placement.groups.filter((group) => !routing.all.includes(group));
    const before = this.#unusedChecks;
    this.#unusedChecks = new Map(unused.map((group) => [group, (before.get(group) ?? 0) + 1]));
    // A database snapshot that began before a split still reads the old group.
    const removals = unused.filter((group) => {
      return before.get(group)! >= REMOVAL_TIMEOUTS && !holds.isRead(group);
    });
    if (removals.length > 0) this.#propose({ removals });
    if (unused.length > 0 || placement.moves.size > 0) return;
    const group = planSplit(routing.table.ranges, members, (each) => placement.replicasOf(each));
    if (group !== null) splitter().split(group);
  }

  #members(nowMs: number): PlanMember[] {
    const { config, control, isReachable } = this.#options;
    const { membership, memberId } = this.#options.host();
    const { placement } = control();
    const healthOf = (id: bigint): Health => {
      if (placement.zoneOf(id) !== undefined && (id === memberId || isReachable(id))) {
        this.#awaySinceMs.delete(id);
        return "up";
      }
      const sinceMs = this.#awaySinceMs.get(id) ?? nowMs;
      this.#awaySinceMs.set(id, sinceMs);
      return nowMs - sinceMs < config.shardReplaceAfterMs ? "away" : "down";
    };
    return membership.list().map(({ id }) => {
      const zone = placement.zoneOf(id) ?? "";
      return { id, zone, health: healthOf(id), isDrained: placement.isDrained(id) };
    });
  }

  #moveReplicas(members: readonly PlanMember[]): void {
    const { layout, control, logger } = this.#options;
    const { placement, ledger } = control();
    const { all } = ledger.routing;
    const groups = all.map((group) => {
      return { replicas: placement.replicasOf(group), target: placement.moves.get(group)?.to };
    });
    const planned = planMoves({ replicasWanted: layout.replicas, members, groups });
    const moves = Array.from(planned, ([at, target]) => {
      return { group: all[at]!, epoch: placement.epochOf(all[at]!), target: [...target] };
    });
    for (const { group, target } of moves) {
      const [from, to] = [placement.replicasOf(group), target].map((ids) => ids.map(hex).sort());
      if (String(from) !== String(to)) logger.log("info", "moving a group", { group, from, to });
    }
    if (moves.length > 0) this.#propose({ moves });
  }

  #changeVoters(members: readonly PlanMember[]): void {
    const { membership, memberId, memberChanges } = this.#options.host();
    const { voters } = membership.confState();
    this.#voters = [...new Set([...this.#voters.filter((id) => voters.includes(id)), ...voters])];
    const candidates = members.map((member): VoterCandidate => {
      const { isLearner, isDemoted = false } = membership.get(member.id)!;
      const role = isLearner ? (isDemoted ? "spare" : "learner") : "voter";
      return { ...member, role, isLeader: member.id === memberId };
    });
    const age = ({ id }: VoterCandidate): number => this.#voters.indexOf(id);
    const change = planVoters(candidates.sort((a, b) => age(a) - age(b)));
    if (change === null) return;
    // A change that is refused, for example by the strict checks, is planned again.
    const done = (): void => void (this.#changingVotersAt = null);
    this.#changingVotersAt = this.#options.control();
    if (change.kind === "promote") memberChanges().promoteHere(change.id, done);
    else memberChanges().demote(change.id, done);
  }

  #propose(fields: Partial<pb.PlacementChange>): void {
    const value = { ...pb.createPlacementChange(), ...fields };
    this.#proposingTo = this.#options.control();
    this.#proposingTo.propose({ case: "placement", value }, () => (this.#proposingTo = null));
  }
}

function hex(id: bigint): string {
  return id.toString(16);
}
