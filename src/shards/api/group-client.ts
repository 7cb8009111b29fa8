// Chooses the replica that gets a request, and turns to another if it does not answer.

import * as pb from "../../proto/gen/shardpb.ts";
import { quorumOf } from "../../raft/quorum/vote-result.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import type { Link, OnAnswer } from "../node/link.ts";
import { answerOf } from "../protocol/group-reader.ts";
import type { Ledger } from "../protocol/ledger.ts";
import type { Placement } from "../protocol/placement.ts";
import type { CallMemory } from "./call-memory.ts";
import { Failure, type Flow, type Flows } from "./flows.ts";
import { Windows } from "./windows.ts";

/** A replica that works on a long read says so at each heartbeat. It may miss this many. */
const SILENT_HEARTBEATS_MAX = 5;
/** An import is repeated only after this many heartbeats, since each copy enters the log. */
const IMPORT_HEARTBEATS = 20;
/** The reads of one client at one group: enough to keep a remote replica busy. */
const WINDOW_READS = 32;

export interface GroupClientOptions {
  readonly memberId: bigint;
  readonly placement: Placement;
  readonly ledger: Ledger;
  readonly flows: Flows;
  readonly link: () => Link;
  /** True for this member, and for those that it can reach. */
  readonly isUp: (member: bigint) => boolean;
  /** A read that is not answered in this time is also sent to the next replica. */
  readonly heartbeatMs: number;
}

/** A request that may be repeated. */
export type Query = Exclude<pb.RequestKind, { case: "writes" | "freeze" } | undefined>;

/** Sends the requests that any replica of a group takes. */
export class GroupClient {
  readonly #options: GroupClientOptions;
  readonly #windows: Windows;

  constructor(options: GroupClientOptions) {
    this.#options = options;
    this.#windows = new Windows(options.flows, { places: WINDOW_READS });
  }

  /** Like `query`. With the memory of its `request`, the read waits behind those of its client. */
  read(
    group: number,
    read: pb.Read,
    untilMs: number,
    request?: CallMemory,
  ): Flow<pb.Answer | null> {
    const flow = this.#read(group, read, untilMs, request?.client ?? "");
    if (request === undefined) return flow;
    return this.#windows.within(`${group} ${request.client}`, request, untilMs, flow);
  }

  *#read(group: number, read: pb.Read, untilMs: number, client: string): Flow<pb.Answer | null> {
    const timeoutMs = Math.ceil(untilMs - this.#options.flows.nowMs);
    return yield* this.query(
      group,
      { case: "read", value: { ...read, client, timeoutMs } },
      untilMs,
    );
  }

  /**
   * Asks a replica that has executed everything in the local ledger, so the query may name any
   * revision up to the ledger's. Returns null at `untilMs`, and COMPACTED if the group has split
   * and was removed.
   */
  *query(group: number, kind: Query, untilMs: number): Flow<pb.Answer | null> {
    const { memberId, flows, link, ledger, placement, heartbeatMs } = this.#options;
    const request = { group, slots: ledger.count(group).resolved, kind };
    const first: { answer: pb.Answer | null; wake: () => void } = { answer: null, wake: () => {} };
    let busyUntilMs = 0;
    let refusals = 0;
    let isAskedLocally = false;
    const isImport = kind.case === "import";
    const onAnswer: OnAnswer = (answer) => {
      const isInDoubt = isImport && answer.status === pb.AnswerStatus.IN_DOUBT;
      if (answer.status === pb.AnswerStatus.REFUSED || isInDoubt) {
        if (isImport) busyUntilMs = 0;
        isAskedLocally = false;
        // A replica that is being rebuilt refuses every read. The next is then asked at once.
        if (++refusals === 1) first.wake();
        return;
      }
      if (answer.status === pb.AnswerStatus.QUEUED) {
        busyUntilMs = flows.nowMs + SILENT_HEARTBEATS_MAX * heartbeatMs;
        return;
      }
      first.answer ??= answer;
      first.wake();
    };
    for (let tries = 0; first.answer === null && flows.nowMs < untilMs; tries += 1) {
      if (placement.creationOf(group) === undefined) {
        return answerOf({ status: pb.AnswerStatus.COMPACTED });
      }
      if (isImport) busyUntilMs = flows.nowMs + IMPORT_HEARTBEATS * heartbeatMs;
      // Ever more slowly, so that a read that is merely large is not repeated many times.
      yield* flows.wait(Math.min(untilMs, flows.nowMs + heartbeatMs * (tries + 1)), (done) => {
        first.wake = () => done(null);
        const member = this.replica(group, tries);
        if (member === memberId && kind.case !== "confirm") {
          // A local read cannot be lost. Its copies would only add to an overload.
          if (isAskedLocally) return;
          isAskedLocally = true;
        }
        link().ask(member, request, onAnswer);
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
   * Those of `groups` that do not show by `untilMs` that they have a leader. It does not wait for a
   * group whose majority is unreachable.
   */
  *unconfirmed(groups: readonly number[], untilMs: number): Flow<number[]> {
    const { flows, placement, isUp } = this.#options;
    const asked = groups.filter((group) => {
      const quorum = quorumOf(placement.replicasOf(group).length);
      return placement.holdersOf(group).filter(isUp).length >= quorum;
    });
    const answers = yield* flows.all(
      asked.map((group) => this.query(group, { case: "confirm", value: true }, untilMs)),
    );
    return groups.filter((it) => answers[asked.indexOf(it)]?.status !== pb.AnswerStatus.DONE);
  }

  /** Proposes a freeze through one replica; `tries` counts the earlier attempts. */
  freeze(group: number, tries: number, onAnswer: OnAnswer): void {
    const { ledger, link } = this.#options;
    if (!ledger.has(group)) return onAnswer(answerOf({ status: pb.AnswerStatus.REFUSED }));
    const kind = { case: "freeze", value: { fence: ledger.count(group).fence } } as const;
    link().ask(this.replica(group, tries), { group, slots: 0, kind }, onAnswer);
  }

  /**
   * The reachable holders in turn, beginning with the preferred leader. This member comes first,
   * unless the group is moving: a replica that leaves would drop the requests in flight.
   */
  replica(group: number, tries: number): bigint {
    const { memberId, placement, isUp } = this.#options;
    const all = placement.holdersOf(group);
    const usable = all.filter(isUp);
    const own = usable.indexOf(memberId);
    if (own > 0 && !placement.moves.has(group)) usable.unshift(...usable.splice(own, 1));
    const replicas = usable.length > 0 ? usable : all;
    return replicas[tries % replicas.length]!;
  }
}

/** Returns an answer that tells the outcome and the result. @throws Failure for any other. */
export function settled(
  answer: pb.Answer | null,
  tooLarge: RequestError = "shardReadTooLarge",
): pb.Answer {
  if (answer === null || answer.status === pb.AnswerStatus.IN_DOUBT) throw new Failure("timeout");
  if (answer.status === pb.AnswerStatus.TOO_LARGE) throw new Failure(tooLarge);
  if (answer.status === pb.AnswerStatus.TOO_MUCH_WORK) throw new Failure("tooMuchWork");
  return answer;
}
