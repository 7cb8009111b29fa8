// Runs the checks of all replicas of a member, and restarts the member if they find damage.

import * as pb from "../../proto/gen/shardpb.ts";
import { raiseCorrupt } from "../../replica/corruption/monitor.ts";
import { forkRemedy, RecheckError } from "../../replica/start-error.ts";
import { answerOf } from "../protocol/group-reader.ts";
import type { Rebuilds } from "./rebuilds.ts";
import { type CheckContext, ReplicaCheck } from "./replica-check.ts";
import type { GroupRepairOptions } from "./options.ts";

interface Node extends Pick<CheckContext, "raft" | "link"> {
  handOver(done: () => void): void;
}

/** With `--self-repair=false` it checks nothing, and gives no hashes. */
export class GroupChecks {
  readonly #context: CheckContext;
  readonly #node: Node;
  readonly #rebuilds: Rebuilds;
  readonly #checks = new Map<number, ReplicaCheck>();
  #isRestarting = false;
  #restartReason: string | null = null;

  constructor(options: GroupRepairOptions, node: Node, rebuilds: Rebuilds) {
    const { metrics, logger } = options.platform;
    const comparisons = metrics.counters({
      name: "skein_shard_hash_comparisons_total",
      help: "Comparisons of key hashes that this member's replicas of groups have made, by result.",
      labels: ["result"],
    });
    const help = "Files of groups that were found damaged, and whose repair has not begun.";
    metrics.sampled({ name: "skein_shard_damaged_files", help, type: "gauge" }, () => {
      return [...this.#checks.values()].filter(({ damage }) => damage !== null).length;
    });
    this.#node = node;
    this.#rebuilds = rebuilds;
    this.#context = {
      ...options,
      raft: node.raft,
      link: node.link,
      onVerdict: (kind) => comparisons.with(kind).add(1),
      onAlarm: (member, reason) => raiseCorrupt(logger, options.host().service, member, reason),
    };
  }

  /** Call at every heartbeat. */
  tick(nowMs: number): void {
    const { raft, config } = this.#context;
    if (config.selfRepair === "off") return;
    if (this.#restartReason !== null) return this.#restart(this.#restartReason);
    for (const [group, check] of this.#checks) if (!check.isCurrent) this.#checks.delete(group);
    for (const group of raft.groups()) {
      const { file, needsSnapshot } = raft.stateMachine(group)!;
      if (needsSnapshot) continue;
      const check = this.#checks.get(group) ?? new ReplicaCheck(this.#context, group, file);
      this.#checks.set(group, check);
      check.tick(nowMs);
      if (check.damage === null || this.#isRestarting) continue;
      // A damaged page is never served, so the member goes on while the cluster needs it.
      if (check.damage.isOutvoted || this.#canBeSpared(group))
        this.#prepareRestart(check.damage.reason);
    }
  }

  /** Answers another replica's request for a hash. */
  answer(group: number, revision: number): pb.Answer {
    const check = this.#checks.get(group);
    const hash = check?.isCurrent === true ? check.hashAt(revision) : null;
    if (hash === undefined) return answerOf({ status: pb.AnswerStatus.IN_DOUBT });
    return answerOf(hash === null ? { status: pb.AnswerStatus.REFUSED } : { hash });
  }

  /** The leader of `group` lacks entries that are committed on this member. */
  forked(group: number): void {
    const { platform, config, memberId, onAlarm } = this.#context;
    const fields = { group, remedy: forkRemedy(config) };
    platform.logger.log("error", "refusing a leader whose data has another history", fields);
    onAlarm(memberId, `its replica of group ${group} has writes that the group's leader lacks`);
  }

  #canBeSpared(group: number): boolean {
    const { raft, host, memberId, isReachable } = this.#context;
    const peers = raft.groups().flatMap((each) => raft.status(each)!.voters);
    const needed = [...peers, ...host().membership.confState().voters];
    const areUp = needed.every((id) => id === memberId || isReachable(id));
    return areUp && this.#rebuilds.hasSource(raft, group);
  }

  /** Transfers the leaderships. The restart follows at a tick, unless the member has stopped. */
  #prepareRestart(reason: string): void {
    this.#isRestarting = true;
    this.#node.handOver(() => (this.#restartReason = reason));
  }

  #restart(reason: string): void {
    const { files, onFatal } = this.#context;
    for (const { file, damage, isCurrent } of this.#checks.values()) {
      if (damage !== null && isCurrent) files.markDamaged(file.path, damage.reason);
    }
    onFatal(new RecheckError(reason));
  }
}
