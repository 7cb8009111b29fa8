// Carries out transactions and revocations on the member that a client has called (ADR 0042).

import type { Random } from "../../platform/random.ts";
import { decodeTxnResponse } from "../../proto/gen/etcdserverpb.ts";
import type { RequestOp, TxnRequest, TxnResponse } from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import type { TxnPlan } from "../../state/kv/txn/plan.ts";
import { type Footprint, keysOf, operationsOf } from "../protocol/footprint.ts";
import { byShard, CutReader, type CutReaderOptions, Overtaken } from "./cut-reader.ts";
import { Failure, type Flow } from "./flows.ts";
import { Freezes, type FreezesOptions } from "./freezes.ts";
import { shardRange } from "./range-merge.ts";
import { Responses } from "./txn-response.ts";

/** A write that its shard has declined this often, and that still would succeed, freezes it. */
const DECLINES_MAX = 2;
/** The longest pause before the first repetition, in ms. It grows with each one. */
const BACKOFF_MS = 10;

export interface CoordinatorOptions extends CutReaderOptions, FreezesOptions {
  readonly random: Random;
  /** The term of the control group's last applied entry. */
  readonly term: () => number;
}

/** Returns only if the member's present policy allows the request. @throws Failure */
export type Check = () => Flow<void>;

/** A valid transaction. */
export interface Job {
  readonly txn: TxnRequest;
  readonly footprint: Footprint;
  readonly untilMs: number;
  /** Absent for the member's own reads. */
  readonly check?: Check;
}

/** The response to a transaction, and the revision for its header. */
export interface Outcome {
  readonly revision: number;
  readonly response: TxnResponse;
}

/**
 * Invariant: an outcome without a revision, errors included, is that of an evaluation at one cut.
 * Unless the request is serializable, that cut has everything acknowledged before it arrived.
 * Invariant: a write is repeated only after its shard has said that it had no effect.
 * Invariant: a request is checked in the step that chooses its cut or its policy.
 * Invariant: the local ledger has a write before it is acknowledged.
 */
export class Coordinator {
  readonly #options: CoordinatorOptions;

  constructor(options: CoordinatorOptions) {
    this.#options = options;
  }

  /** Runs work that changes nothing, at one cut. */
  *read<T>(
    isSerializable: boolean,
    untilMs: number,
    work: (cut: CutReader) => Flow<T>,
    check?: Check,
  ): Flow<T> {
    if (!isSerializable) yield* this.#options.sequencer.catchUp(untilMs);
    return yield* this.#repeat(untilMs, () => atCut(this.#options, untilMs, work, check));
  }

  /** A transaction without puts and deletions. */
  readTxn({ txn, footprint, untilMs, check }: Job, isSerializable: boolean): Flow<Outcome> {
    const work = function* (cut: CutReader): Flow<Outcome> {
      return yield* unchanged(cut, (yield* cut.evaluate(txn, footprint)).plan);
    };
    return this.read(isSerializable, untilMs, work, check);
  }

  *writeTxn(job: Job): Flow<Outcome> {
    const { txn, footprint, untilMs, check } = job;
    const { ledger } = this.#options.sequencer;
    const shardsNow = (): number[] =>
      [...byShard(ledger.routing, footprint.all, (keys) => keys).keys()].sort((a, b) => a - b);
    // Failed compares, empty deletions and errors need neither a log entry nor a freeze.
    const asRead = function* (cut: CutReader): Flow<{ outcome: Outcome | null }> {
      const { plan, takesRevision } = yield* cut.evaluate(txn, footprint);
      return { outcome: takesRevision ? null : yield* unchanged(cut, plan) };
    };
    for (let declines = 0; ; declines += 1) {
      if (check !== undefined) yield* check();
      const shards = shardsNow();
      const isDirect = shards.length === 1 && !footprint.namesRevision && declines < DECLINES_MAX;
      const written = isDirect ? yield* this.#writeDirectly(job, shards[0]!) : null;
      if (written !== null) return written;
      const { outcome } = yield* this.read(false, untilMs, asRead, check);
      if (outcome !== null) return outcome;
      if (!isDirect) break;
    }
    return yield* this.frozen(
      shardsNow,
      untilMs,
      (held, cut) => this.#commit(job, held, cut),
      check,
    );
  }

  /** Deletes a registered lease and its keys in one revision. Returns the revision after that. */
  *revoke(revocation: pb.Revocation, untilMs: number, check: Check): Flow<number> {
    const options = this.#options;
    const { ledger } = options.sequencer;
    let shards: readonly number[] = [];
    const shardsNow = (): readonly number[] => {
      const registered = ledger.leaseShards(revocation.lease);
      if (registered?.since !== revocation.since) throw new Failure("leaseNotFound");
      if (options.term() !== revocation.term) throw new Failure("leaderFailed");
      shards = registered.shards;
      return shards;
    };
    const work = function* (held: Freezes, cut: CutReader): Flow<number | null> {
      const takesRevision = (yield* cut.leaseKeys(revocation.lease, shards, 1)).length > 0;
      const commit = { takesRevision, revocation };
      const answers = yield* held.commit(commit, () => [], untilMs);
      return answers && (takesRevision ? answers[0]!.revision : ledger.revision);
    };
    return yield* this.frozen(shardsNow, untilMs, work, check);
  }

  /** Runs `work` while the shards are frozen, until it returns something other than null. */
  frozen<T>(
    shards: () => readonly number[],
    untilMs: number,
    work: (held: Freezes, cut: CutReader) => Flow<T | null>,
    check?: Check,
  ): Flow<T> {
    const options = this.#options;
    return this.#repeat(untilMs, function* (tries) {
      const held = new Freezes(options, tries);
      try {
        if (!(yield* held.take(shards(), untilMs))) return null;
        return yield* atCut(options, untilMs, (cut) => work(held, cut), check);
      } finally {
        held.release();
      }
    });
  }

  /** The usual path: one entry in one shard. Returns null if the write has had no effect. */
  *#writeDirectly({ txn, footprint, untilMs }: Job, shard: number): Flow<Outcome | null> {
    const { sequencer, client, flows } = this.#options;
    const { ledger, policy } = sequencer;
    const { leases } = footprint;
    const areRegistered = (): boolean =>
      leases.every((lease) => ledger.leaseShards(lease)?.shards.includes(shard) === true);
    if (!areRegistered()) {
      yield* flows.wait(untilMs, (done) => {
        sequencer.propose({ case: "registration", value: { shard, leases } }, () => done(null));
      });
      if (!areRegistered()) return null;
    }
    const write = { txn, fence: ledger.count(shard).fence, policy };
    const { status, revision, result } = yield* client.write(shard, write, untilMs);
    if (status === pb.AnswerStatus.DECLINED) return null;
    yield* sequencer.until(untilMs, () => ledger.revision >= revision);
    return { revision, response: decodeTxnResponse(result, 0, result.length) };
  }

  *#commit({ txn, footprint, untilMs }: Job, held: Freezes, cut: CutReader): Flow<Outcome | null> {
    const { plan, takesRevision } = yield* cut.evaluate(txn, footprint);
    if (!takesRevision) return yield* unchanged(cut, plan);
    const operations = operationsOf(plan);
    const responses = new Responses();
    // A replica may compact before it executes the commit, so history is read now.
    yield* cut.readRanges(operations.filter(readsHistory), responses);
    const executed = operations.filter((op) => !readsHistory(op));
    const steps = stepsOf(executed);
    const groups = byShard(cut.routing, executed, keysOf);
    const order: (readonly [shard: number, own: RequestOp[]])[] = [];
    const partOf = (shard: number): pb.Step[] => {
      const own = groups.get(shard) ?? [];
      order.push([shard, own]);
      return own.map((op) => steps.get(op)!);
    };
    const commit = { takesRevision, compactRevision: cut.compactRevision };
    const answers = yield* held.commit(commit, partOf, untilMs);
    if (answers === null) return null;
    for (const [at, { result }] of answers.entries()) responses.add(...order[at]!, result);
    const { revision } = answers[0]!;
    return { revision, response: yield* cut.respond(responses, plan, revision - 1) };
  }

  /** Repeats an attempt that returns null or is overtaken. Neither has had an effect. */
  *#repeat<T>(untilMs: number, attempt: (tries: number) => Flow<T | null>): Flow<T> {
    const { flows, random } = this.#options;
    for (let tries = 0; flows.nowMs < untilMs; tries += 1) {
      try {
        const result = yield* attempt(tries);
        if (result !== null) return result;
      } catch (error) {
        if (!(error instanceof Overtaken)) throw error;
      }
      yield* flows.sleep(random.uint32() % (BACKOFF_MS * (tries + 1)));
    }
    throw new Failure("timeout");
  }
}

function* atCut<T>(
  options: CutReaderOptions,
  untilMs: number,
  work: (cut: CutReader) => Flow<T>,
  check?: Check,
): Flow<T> {
  if (check !== undefined) yield* check();
  const cut = new CutReader(options, untilMs);
  try {
    return yield* work(cut);
  } finally {
    cut.close();
  }
}

/** The outcome of a plan that changes nothing. */
function* unchanged(cut: CutReader, plan: TxnPlan): Flow<Outcome> {
  const responses = new Responses();
  yield* cut.readRanges(operationsOf(plan), responses);
  return { revision: cut.revision, response: yield* cut.respond(responses, plan, cut.revision) };
}

function readsHistory({ request }: RequestOp): boolean {
  return request?.case === "requestRange" && request.value.revision > 0;
}

function stepsOf(operations: readonly RequestOp[]): Map<RequestOp, pb.Step> {
  const steps = new Map<RequestOp, pb.Step>();
  let rank = 0;
  for (const op of operations) {
    const { request } = op;
    if (request?.case === "requestRange") {
      steps.set(op, { rank, op: { request: { ...request, value: shardRange(request.value) } } });
    } else steps.set(op, { rank: rank++, op });
  }
  return steps;
}
