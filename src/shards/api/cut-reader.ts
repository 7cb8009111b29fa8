// Reads the whole key space at one revision, and evaluates transactions there.

import { inOneGo, type Sliced } from "../../base/sliced.ts";
import type { ByteSpan } from "../../base/span.ts";
import { bytesToKeyText } from "../../base/text.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import { type Compare, createCompare } from "../../proto/gen/etcdserverpb.ts";
import type { RangeRequest, RequestOp, TxnRequest } from "../../proto/gen/etcdserverpb.ts";
import type { TxnResponse } from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { EMPTY_BYTES } from "../../proto/wire.ts";
import { PlanChecker, planTxn, type TxnPlan } from "../../state/kv/txn/plan.ts";
import type { Lessor } from "../../state/lease/lessor.ts";
import { type Footprint, takesRevision } from "../protocol/footprint.ts";
import type { Keys, Routing } from "../protocol/routing.ts";
import { Failure, type Flow, type Flows } from "./flows.ts";
import { firstShardRange, shardRange, shortShards } from "./range-merge.ts";
import type { Sequencer } from "./sequencer.ts";
import { settled, type ShardClient } from "./shard-client.ts";
import type { Responses } from "./txn-response.ts";

/** A shard has compacted the revision. The local ledger is behind, or the read was slow. */
export class Overtaken extends Failure {
  constructor() {
    super("timeout");
  }
}

export interface CutReaderOptions {
  readonly flows: Flows;
  readonly client: ShardClient;
  readonly sequencer: Sequencer;
  readonly lessor: Pick<Lessor, "has">;
  /** For the answers of the shards. */
  readonly memory: MemoryAccount;
  /** What one read may hold, even if it is alone in the account. */
  readonly readBytesMax: number;
}

/** The chosen branches of a valid transaction. */
export interface Evaluation {
  readonly plan: TxnPlan;
  readonly takesRevision: boolean;
}

/**
 * The key space as of the local ledger when this is constructed. Its flows may throw Overtaken.
 * Call `close` in the end.
 */
export class CutReader {
  readonly revision: number;
  readonly compactRevision: number;
  readonly routing: Routing;
  readonly #options: CutReaderOptions;
  readonly #untilMs: number;
  #heldBytes = 0;
  #isClosed = false;

  constructor(options: CutReaderOptions, untilMs: number) {
    this.#options = options;
    this.#untilMs = untilMs;
    this.routing = options.sequencer.ledger.routing;
    this.revision = options.sequencer.ledger.revision;
    this.compactRevision = options.sequencer.compactRevision;
  }

  /**
   * Call it directly after the constructor, since it looks at the leases.
   * @throws Failure with the error of a transaction that is invalid at this revision.
   */
  *evaluate(txn: TxnRequest, footprint: Footprint): Flow<Evaluation> {
    const leases = new Set(footprint.leases.filter((id) => this.#options.lessor.has(id)));
    const { compares, needed } = footprint;
    // "The version is 0" is false at the first key, so this probe costs little.
    const probes = needed.map(({ key, rangeEnd = EMPTY_BYTES }) => ({
      ...createCompare(),
      key,
      rangeEnd,
    }));
    const found = yield* this.#probe([...compares, ...probes]);
    const existing = new Set(needed.filter((_, at) => found.get(probes[at]!)!.exists));
    const names = new Set([...existing].filter(isPut).map(({ key }) => bytesToKeyText(key)));
    const comparer = {
      // oxlint-disable-next-line require-yield
      *holdAllInSteps(all: readonly Compare[]): Sliced<boolean> {
        return all.every((compare) => found.get(compare)!.holds);
      },
    };
    const plan = inOneGo(planTxn(txn, comparer, this.revision));
    const store = {
      currentRevision: this.revision,
      compactRevision: this.compactRevision,
      find: ({ bytes }: ByteSpan) => names.has(bytesToKeyText(bytes)),
    };
    const error = new PlanChecker(store, leases).check(plan);
    if (error !== null) throw new Failure(error);
    return { plan, takesRevision: takesRevision(plan, (keys) => existing.has(keys)) };
  }

  /** Executes the ranges among `operations`. */
  *readRanges(operations: readonly RequestOp[], into: Responses): Flow<void> {
    const ranges = operations.filter(({ request }) => request?.case === "requestRange");
    const rangeOf = (op: RequestOp): RangeRequest => op.request!.value as RangeRequest;
    if (ranges.length === 0) return;
    const { flows } = this.#options;
    const firsts = new Map(
      ranges.map((op) => {
        const range = rangeOf(op);
        return [op, firstShardRange(range, this.routing.shardsOf(range).length)];
      }),
    );
    yield* this.#readInto(into, byShard(this.routing, ranges, rangeOf), (op) => firsts.get(op)!);
    const again = new Map<number, RequestOp[]>();
    for (const op of ranges) {
      for (const shard of yield* flows.sliced(shortShards(rangeOf(op), into.rangesOf(op)))) {
        again.set(shard, [...(again.get(shard) ?? []), op]);
      }
    }
    yield* this.#readInto(into, again, (op) => shardRange(rangeOf(op)));
  }

  /** Merges the responses of the shards. `before` is the revision on which `plan` was executed. */
  *respond(responses: Responses, plan: TxnPlan, before: number): Flow<TxnResponse> {
    const { flows, memory } = this.#options;
    // These are the results of a commit, which can no longer be refused.
    yield* flows.sliced(
      responses.decoding((_, bytes) => {
        memory.take(bytes);
        this.#heldBytes += bytes;
      }),
    );
    return yield* flows.sliced(responses.of(plan, before));
  }

  /** The keys that a lease has now; of each shard at most `keysMax`, unless that is 0. */
  *leaseKeys(lease: bigint, shards: readonly number[], keysMax: number): Flow<Uint8Array[]> {
    const reads = shards.map((shard) => this.#read(shard, { lease, leaseKeysMax: keysMax }));
    return (yield* this.#options.flows.all(reads)).flatMap((answer) => answer.leaseKeys);
  }

  close(): void {
    this.#isClosed = true;
    this.#options.memory.release(this.#heldBytes);
  }

  *#probe(probes: readonly Compare[]): Flow<Map<Compare, pb.Probed>> {
    const found = new Map<Compare, pb.Probed>();
    const groups = byShard(this.routing, probes, (probe) => probe);
    for (const [, own, answer] of yield* this.#readEach(groups, (each) => ({ probes: each }))) {
      for (const [at, probe] of own.entries()) {
        const [known, next] = [found.get(probe), answer.probes[at]!];
        // A compare must hold for every key. The verdict on no keys counts only if all are empty.
        if (known?.exists !== true || (next.exists && !next.holds)) found.set(probe, next);
      }
    }
    return found;
  }

  *#readInto(
    into: Responses,
    groups: ReadonlyMap<number, RequestOp[]>,
    rangeOf: (op: RequestOp) => RangeRequest,
  ): Flow<void> {
    const answers = yield* this.#readEach(groups, (own) => ({ ranges: own.map(rangeOf) }));
    for (const [shard, own, { result }] of answers) into.add(shard, own, result);
    // The decoded keys and values are views of the answer, which is counted already.
    const onDecoded = (encoded: number, decoded: number): void =>
      this.#hold(Math.max(0, decoded - encoded));
    yield* this.#options.flows.sliced(into.decoding(onDecoded));
  }

  /** Sends one read to each shard of `groups`. Returns the shard and its items with each answer. */
  *#readEach<T>(
    groups: ReadonlyMap<number, T[]>,
    readOf: (own: T[]) => Partial<pb.Read>,
  ): Flow<(readonly [number, T[], pb.Answer])[]> {
    const list = [...groups];
    const reads = list.map(([shard, own]) => this.#read(shard, readOf(own)));
    const answers = yield* this.#options.flows.all(reads);
    return list.map(([shard, own], at) => [shard, own, answers[at]!]);
  }

  *#read(shard: number, fields: Partial<pb.Read>): Flow<pb.Answer> {
    const value = { ...pb.createRead(), ...fields, revision: this.revision };
    const answer = yield* this.#options.client.query(shard, { case: "read", value }, this.#untilMs);
    if (answer?.status === pb.AnswerStatus.COMPACTED) throw new Overtaken();
    this.#hold(answer?.result.length ?? 0);
    return settled(answer);
  }

  /** Counts memory until `close`. @throws Failure if there is none left. */
  #hold(bytes: number): void {
    const { memory, readBytesMax } = this.#options;
    if (this.#heldBytes + bytes > readBytesMax) throw new Failure("shardReadTooLarge");
    // After one shard's failure, the answers of the others still arrive.
    if (this.#isClosed || !memory.tryTake(bytes, this.#heldBytes)) {
      throw new Failure("tooManyRequests");
    }
    this.#heldBytes += bytes;
  }
}

/** For each shard that `items` touch, those that touch it, in order. */
export function byShard<T>(
  routing: Routing,
  items: readonly T[],
  keysOf: (item: T) => Keys,
): Map<number, T[]> {
  const groups = new Map<number, T[]>();
  for (const item of items) {
    for (const shard of routing.shardsOf(keysOf(item))) {
      const own = groups.get(shard);
      if (own === undefined) groups.set(shard, [item]);
      else own.push(item);
    }
  }
  return groups;
}

function isPut({ rangeEnd }: Keys): boolean {
  return rangeEnd === undefined;
}
