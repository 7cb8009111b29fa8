// Chooses the replica that gets a request, and turns to another if it does not answer.

import * as pb from "../../proto/gen/shardpb.ts";
import { txnCost } from "../../state/kv/gate.ts";
import type { Link, OnAnswer } from "../node/link.ts";
import type { Ledger } from "../protocol/ledger.ts";
import type { Placement } from "../protocol/placement.ts";
import { Failure, type Flow, type Flows } from "./flows.ts";

/** A replica that works on a long read says so at each heartbeat. It may miss this many. */
const SILENT_HEARTBEATS_MAX = 5;

export interface ShardClientOptions {
  readonly memberId: bigint;
  readonly placement: Placement;
  readonly ledger: Ledger;
  readonly flows: Flows;
  readonly link: () => Link;
  readonly isReachable: (member: bigint) => boolean;
  /** A read that is not answered in this time is also sent to the next replica. */
  readonly heartbeatMs: number;
}

/** A read or a scan. */
export type Query = Exclude<pb.RequestKind, { case: "command" } | undefined>;

/** Sends requests to shards. Any replica takes any request. */
export class ShardClient {
  readonly #options: ShardClientOptions;

  constructor(options: ShardClientOptions) {
    this.#options = options;
  }

  /**
   * Asks a replica that has executed everything in the local ledger, so the query may name any
   * revision up to the ledger's. Returns null at `untilMs`.
   */
  *query(shard: number, kind: Query, untilMs: number): Flow<pb.Answer | null> {
    const { flows, link, ledger, heartbeatMs } = this.#options;
    const request = { shard, slots: ledger.count(shard).resolved, needsSpace: false, kind };
    const first: { answer: pb.Answer | null; wake: () => void } = { answer: null, wake: () => {} };
    let busyUntilMs = 0;
    const onAnswer: OnAnswer = (answer) => {
      if (answer.status === pb.AnswerStatus.REFUSED) return;
      if (answer.status === pb.AnswerStatus.QUEUED) {
        busyUntilMs = flows.nowMs + SILENT_HEARTBEATS_MAX * heartbeatMs;
        return;
      }
      first.answer ??= answer;
      first.wake();
    };
    for (let tries = 0; first.answer === null && flows.nowMs < untilMs; tries += 1) {
      // Ever more slowly, so that a read that is merely large is not repeated many times.
      yield* flows.wait(Math.min(untilMs, flows.nowMs + heartbeatMs * (tries + 1)), (done) => {
        first.wake = () => done(null);
        link().ask(this.#replica(shard, tries), request, onAnswer);
      });
      while (first.answer === null && flows.nowMs < Math.min(untilMs, busyUntilMs)) {
        yield* flows.wait(Math.min(untilMs, busyUntilMs), (done) => {
          first.wake = () => done(null);
        });
      }
    }
    return first.answer;
  }

  /**
   * Proposes a write, at most once. Returns the answer DONE or DECLINED.
   * @throws Failure if the outcome is unknown, or the result too large.
   */
  *write(shard: number, value: pb.Write, untilMs: number): Flow<pb.Answer> {
    const { flows, placement, heartbeatMs } = this.#options;
    for (let tries = 0, fullDisks = 0; flows.nowMs < untilMs; tries += 1) {
      const answer = yield* flows.wait<pb.Answer>(untilMs, (done) => {
        this.propose(shard, { case: "write", value }, tries, done);
      });
      if (answer?.status === pb.AnswerStatus.DISK_FULL) {
        // As without shards, one member's disk stops only the writes that this member proposes.
        if (++fullDisks >= placement.holdersOf(shard).length) throw new Failure("diskFull");
      } else if (answer?.status === pb.AnswerStatus.REFUSED) yield* flows.sleep(heartbeatMs);
      else return settled(answer);
    }
    throw new Failure("timeout");
  }

  /** Sends a command to one replica; `tries` counts the earlier ones that refused. */
  propose(shard: number, command: pb.CommandCommand, tries: number, onAnswer: OnAnswer): void {
    const kind = { case: "command", value: pb.encodeCommandToBytes({ command }) } as const;
    const needsSpace = command?.case === "write" && txnCost(command.value.txn!) > 0;
    const request = { shard, slots: 0, needsSpace, kind };
    this.#options.link().ask(this.#replica(shard, tries), request, onAnswer);
  }

  /**
   * The reachable holders in turn, beginning with the preferred leader. This member comes first,
   * unless the shard is moving: a replica that leaves would drop the requests in flight.
   */
  #replica(shard: number, tries: number): bigint {
    const { memberId, placement, isReachable } = this.#options;
    const all = placement.holdersOf(shard);
    const usable = all.filter((member) => member === memberId || isReachable(member));
    const own = usable.indexOf(memberId);
    if (own > 0 && !placement.moves.has(shard)) usable.unshift(...usable.splice(own, 1));
    const replicas = usable.length > 0 ? usable : all;
    return replicas[tries % replicas.length]!;
  }
}

/** Returns an answer that tells the outcome and the result. @throws Failure for any other. */
export function settled(answer: pb.Answer | null): pb.Answer {
  if (answer === null || answer.status === pb.AnswerStatus.IN_DOUBT) throw new Failure("timeout");
  if (answer.status === pb.AnswerStatus.TOO_LARGE) throw new Failure("shardReplyTooLarge");
  return answer;
}
