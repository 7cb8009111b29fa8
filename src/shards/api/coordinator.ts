// Carries out transactions on the member that a client has called (docs/design/shards.md).

import type { Random } from "../../platform/random.ts";
import { decodeTxnResponse, encodeRequestOpToBytes } from "../../proto/gen/etcdserverpb.ts";
import type { RequestOp, TxnRequest, TxnResponse } from "../../proto/gen/etcdserverpb.ts";
import type * as pb from "../../proto/gen/shardpb.ts";
import type { TxnPlan } from "../../state/kv/txn/plan.ts";
import { type Footprint, keysOf, operationsOf, copiesStoredKeys } from "../protocol/footprint.ts";
import type { CallMemory } from "./call-memory.ts";
import { byGroup, CutReader, type CutReaderOptions, Overtaken } from "./cut-reader.ts";
import { Failure, type Flow } from "./flows.ts";
import { Freezes, type FreezesOptions } from "./freezes.ts";
import { groupRange } from "./response/range-merge.ts";
import { Responses } from "./response/txn-response.ts";
import { Windows } from "./windows.ts";
import type { WriteBatches, WriteOutcome } from "./write-batches.ts";

/** A write that its group has declined this often, and that still would succeed, freezes it. */
const DECLINES_MAX = 2;
/** The longest pause before the first repetition, in ms. It grows with each one. */
const BACKOFF_MS = 10;
/**
 * A transaction's turn lasts this many times `patienceMs`. It gets that time even beyond its
 * deadline. If it takes longer, one of its replicas has probably failed, and the next one begins.
 */
const TURN_PATIENCES = 2;

export interface CoordinatorOptions extends CutReaderOptions, FreezesOptions {
  readonly random: Random;
  readonly batches: WriteBatches;
}

/** Returns only if the member's present policy allows the request. @throws Failure */
export type Check = (untilMs: number) => Flow<void>;

/** Runs while groups are frozen. It returns null if it has had no effect, and is to be repeated. */
type FrozenWork<T> = (held: Freezes, cut: CutReader) => Flow<T | null>;

/** One try to freeze `groups`, which ascend. `tries` counts the earlier ones. */
interface Attempt {
  readonly groups: readonly number[];
  readonly untilMs: number;
  readonly tries: number;
}

/** A valid transaction. */
export interface Job {
  readonly txn: TxnRequest;
  readonly footprint: Footprint;
  readonly untilMs: number;
  /** For the answers of the groups. The caller closes it. */
  readonly memory: CallMemory;
  /** Absent for the member's own reads. */
  readonly check?: Check;
  /** The request's memory. Its reads wait in its client's windows, unless it holds freezes. */
  readonly request?: CallMemory;
}

/** A valid transaction with puts or deletions. */
export interface WriteJob extends Job {
  /** False once the client's call has ended. The transaction must then not begin to take effect. */
  readonly isWanted: () => boolean;
}

/** The response to a transaction, and the revision for its header. */
export interface Outcome {
  readonly revision: number;
  readonly response: TxnResponse;
}

/**
 * Invariant: an outcome without a revision, errors included, is that of an evaluation at one cut.
 * Unless the request is serializable, that cut has everything acknowledged before it arrived.
 * Invariant: a write is repeated only after its group has said that it had no effect.
 * Invariant: a request is checked in the step that chooses its cut or its policy.
 * Invariant: the local ledger has a write before it is acknowledged.
 * Invariant: clients' transactions wait for their turn here, and not in the logs of the groups.
 */
export class Coordinator {
  readonly #options: CoordinatorOptions;
  readonly #freezes: Windows;

  constructor(options: CoordinatorOptions) {
    this.#options = options;
    this.#freezes = new Windows(options.flows, {
      places: 1,
      heldMsMax: TURN_PATIENCES * options.patienceMs,
      lateError: "tooManyRequests",
    });
  }

  /** Runs work that changes nothing, at one cut. */
  *read<T>(
    isSerializable: boolean,
    untilMs: number,
    work: (cut: CutReader) => Flow<T>,
    { check, request }: Pick<Job, "check" | "request"> = {},
  ): Flow<T> {
    if (!isSerializable) yield* this.#options.sequencer.catchUp(untilMs);
    return yield* this.#repeat(untilMs, () => atCut(this.#options, untilMs, work, check, request));
  }

  /** A transaction without puts and deletions. */
  readTxn(job: Job, isSerializable: boolean): Flow<Outcome> {
    const { txn, footprint, untilMs, memory } = job;
    const work = function* (cut: CutReader): Flow<Outcome> {
      return yield* unchanged(cut, (yield* cut.evaluate(txn, footprint)).plan, memory);
    };
    return this.read(isSerializable, untilMs, work, job);
  }

  /** `isDeclined`: its group has already declined it once. */
  *writeTxn(job: WriteJob, isDeclined: boolean): Flow<Outcome> {
    const { txn, footprint, untilMs, check } = job;
    const { ledger } = this.#options.sequencer;
    const groupsNow = (): number[] =>
      [...byGroup(ledger.routing, footprint.all, (keys) => keys).keys()].sort((a, b) => a - b);
    // Failed compares, empty deletions and errors need neither a log entry nor a freeze.
    const asRead = function* (cut: CutReader, isLast: boolean): Flow<{ outcome: Outcome | null }> {
      const { plan, takesRevision } = yield* cut.evaluate(txn, footprint);
      if (!takesRevision) return { outcome: yield* unchanged(cut, plan, job.memory) };
      if (isLast) yield* cut.checkLimits(footprint.compares, operationsOf(plan));
      return { outcome: null };
    };
    for (let declines = 0; ; declines += 1) {
      if (check !== undefined) yield* check(untilMs);
      const group = declines < DECLINES_MAX ? footprint.directGroup(ledger.routing) : null;
      const isDirect = group !== null;
      const isDue = isDirect && !(isDeclined && declines === 0);
      const written = isDue ? yield* this.#writeDirectly(job, group) : null;
      if (written !== null) return written;
      const { outcome } = yield* this.read(false, untilMs, (cut) => asRead(cut, !isDirect), job);
      if (outcome !== null) return outcome;
      if (!isDirect) break;
    }
    return yield* this.frozen(groupsNow, untilMs, (held, cut) => this.#commit(job, held, cut), job);
  }

  /**
   * Runs `work` while the groups are frozen, until it returns something other than null. With a
   * `request`, each attempt waits for its client's turn.
   */
  frozen<T>(
    groups: () => readonly number[],
    untilMs: number,
    work: FrozenWork<T>,
    { check, request }: Pick<Job, "check" | "request"> = {},
  ): Flow<T> {
    const { client, flows, patienceMs } = this.#options;
    const windows = this.#freezes;
    // The groups are chosen in the same step as the policy, since a split changes both.
    const attempt = (tries: number, endMs: number): Flow<T | null> =>
      this.tryFrozen({ groups: groups(), untilMs: endMs, tries }, work, check);
    // Healthy groups must not stand frozen while the request waits for one without a leader.
    function* haveLeaders(endMs: number): Flow<boolean> {
      return groups().length === 1 || (yield* client.unconfirmed(groups(), endMs)).length === 0;
    }
    function* turn(tries: number, confirmedMs: number): Flow<T | null> {
      const isOutdated = flows.nowMs > confirmedMs + patienceMs;
      if (isOutdated && !(yield* haveLeaders(flows.nowMs + patienceMs))) return null;
      // Under overload, every turn would otherwise go to a request that is about to time out.
      return yield* attempt(tries, Math.max(untilMs, flows.nowMs + TURN_PATIENCES * patienceMs));
    }
    return this.#repeat(untilMs, function* (tries) {
      if (!(yield* haveLeaders(untilMs))) return null;
      if (request === undefined) return yield* attempt(tries, untilMs);
      // Transactions over several groups wait while they hold freezes, so their delays multiply.
      const name = groups().length === 1 ? `group ${groups()[0]}` : "several groups";
      return yield* windows.within(name, request, untilMs, turn(tries, flows.nowMs));
    });
  }

  /** One attempt of `frozen`. Returns null if the groups could not be frozen. */
  *tryFrozen<T>(
    { groups, untilMs, tries }: Attempt,
    work: FrozenWork<T>,
    check?: Check,
  ): Flow<T | null> {
    const held = new Freezes(this.#options, tries);
    try {
      if (!(yield* held.take(groups, untilMs))) return null;
      return yield* atCut(this.#options, untilMs, (cut) => work(held, cut), check);
    } finally {
      held.release();
    }
  }

  /** One request in one group's log. Returns null if the write has had no effect. */
  *#writeDirectly(job: WriteJob, group: number): Flow<Outcome | null> {
    const { txn, footprint, untilMs, isWanted } = job;
    const { sequencer, batches, flows } = this.#options;
    const { ledger, policy } = sequencer;
    const { leases } = footprint;
    const areRegistered = (): boolean => leases.every((lease) => ledger.isRegistered(lease, group));
    if (!areRegistered()) {
      yield* sequencer.record({ case: "registration", value: { group, leases } }, untilMs);
      if (!areRegistered()) return null;
    }
    const request = encodeRequestOpToBytes({ request: { case: "requestTxn", value: txn } });
    const { fence } = ledger.count(group);
    const outcome = yield* flows.wait<WriteOutcome>(Infinity, (done) => {
      batches.add(group, { request, policy, fence, untilMs, isWanted, done });
    });
    if (typeof outcome === "string") throw new Failure(outcome);
    if (outcome === null) return null;
    const { revision, body } = outcome;
    return { revision, response: decodeTxnResponse(body, 0, body.length) };
  }

  *#commit(job: WriteJob, held: Freezes, cut: CutReader): Flow<Outcome | null> {
    const { txn, footprint, memory } = job;
    const { plan, takesRevision } = yield* cut.evaluate(txn, footprint);
    if (!takesRevision) return yield* unchanged(cut, plan, memory);
    const operations = operationsOf(plan);
    yield* cut.checkLimits([], operations.filter(copiesStoredKeys));
    const responses = new Responses();
    // A replica may compact before it executes the commit, so history is read now.
    yield* cut.readRanges(operations.filter(readsHistory), responses, memory);
    const executed = operations.filter((op) => !readsHistory(op));
    const steps = stepsOf(executed);
    const groups = byGroup(cut.routing, executed, keysOf);
    const order: (readonly [group: number, own: RequestOp[]])[] = [];
    const partOf = (group: number): pb.Step[] => {
      const own = groups.get(group) ?? [];
      order.push([group, own]);
      return own.map((op) => steps.get(op)!);
    };
    if (!job.isWanted()) throw new Failure("timeout");
    const commit = { takesRevision, compactRevision: cut.compactRevision };
    const answers = yield* held.commit(commit, partOf, cut.untilMs);
    if (answers === null) return null;
    for (const [at, { result }] of answers.entries()) responses.add(...order[at]!, result);
    const { revision } = answers[0]!;
    return { revision, response: yield* cut.respond(responses, plan, revision - 1, memory) };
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
  request?: CallMemory,
): Flow<T> {
  if (check !== undefined) yield* check(untilMs);
  return yield* work(new CutReader(options, untilMs, request));
}

/** The outcome of a plan that changes nothing. */
function* unchanged(cut: CutReader, plan: TxnPlan, memory: CallMemory): Flow<Outcome> {
  const responses = new Responses();
  yield* cut.readRanges(operationsOf(plan), responses, memory);
  return {
    revision: cut.revision,
    response: yield* cut.respond(responses, plan, cut.revision, memory),
  };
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
      steps.set(op, { rank, op: { request: { ...request, value: groupRange(request.value) } } });
    } else steps.set(op, { rank: rank++, op });
  }
  return steps;
}
