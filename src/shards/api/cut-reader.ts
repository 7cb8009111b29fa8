// Reads the whole key space at one revision, and evaluates transactions there.

import { inOneGo, type Sliced } from "../../base/sliced.ts";
import { type ByteSpan, joinBytes } from "../../base/span.ts";
import { byteText } from "../../base/text.ts";
import {
  type Compare,
  createCompare,
  decodeTxnResponse,
  type RangeResponse,
} from "../../proto/gen/etcdserverpb.ts";
import type { RangeRequest, RequestOp, TxnRequest } from "../../proto/gen/etcdserverpb.ts";
import type { TxnResponse } from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { EMPTY_BYTES } from "../../proto/wire.ts";
import { planRange } from "../../state/kv/range/range-plan.ts";
import { PlanChecker, planTxn, type TxnPlan } from "../../state/kv/txn/plan.ts";
import type { Lessor } from "../../state/lease/lessor.ts";
import { type Footprint, keysOf, copiesStoredKeys, takesRevision } from "../protocol/footprint.ts";
import { DECODED_KV_BYTES, READ_PAGE_BYTES } from "../protocol/group-reader.ts";
import { isOneKey, type Keys, type Routing } from "../protocol/routing.ts";
import type { CallMemory } from "./call-memory.ts";
import { Failure, type Flow, type Flows } from "./flows.ts";
import { firstGroupRange, groupRange, shortGroups } from "./response/range-merge.ts";
import { weightOf } from "./response/response-chunks.ts";
import type { Sequencer } from "./sequencer.ts";
import { settled, type GroupClient } from "./group-client.ts";
import type { Responses } from "./response/txn-response.ts";

/** Each group is first asked for this much. Most reads need no more, so many can run at once. */
const FIRST_PAGE_BYTES = 32 * 1024;
/** The ranges of one page. A replica does not pause between ranges that have few keys. */
const PAGE_RANGES_MAX = 128;

/** A group has compacted the revision. The local ledger is behind, or the read was slow. */
export class Overtaken extends Failure {
  constructor() {
    super("timeout");
  }
}

export interface CutReaderOptions {
  readonly flows: Flows;
  readonly client: GroupClient;
  readonly sequencer: Sequencer;
  readonly lessor: Pick<Lessor, "has">;
  /** What one read may hold, even if it is alone in the account. */
  readonly readBytesMax: number;
  /** The largest response to a write. */
  readonly resultBytesMax: number;
  /** `--max-txn-repeated-keys`, which holds for each group. */
  readonly repeatedKeysMax: number;
}

/** The chosen branches of a valid transaction. */
export interface Evaluation {
  readonly plan: TxnPlan;
  readonly takesRevision: boolean;
}

/**
 * The key space as of the local ledger when this is constructed. Its flows may throw Overtaken.
 */
export class CutReader {
  readonly revision: number;
  readonly compactRevision: number;
  readonly routing: Routing;
  readonly untilMs: number;
  readonly #options: CutReaderOptions;
  readonly #request: CallMemory | undefined;

  /** With the memory of a `request`, its reads wait behind the other reads of that client. */
  constructor(options: CutReaderOptions, untilMs: number, request?: CallMemory) {
    this.#request = request;
    this.#options = options;
    this.untilMs = untilMs;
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
    const names = new Set([...existing].filter(isPut).map(({ key }) => byteText(key)));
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
      find: ({ bytes }: ByteSpan) => names.has(byteText(bytes)),
    };
    const error = new PlanChecker(store, leases).check(plan);
    if (error !== null) throw new Failure(error);
    return { plan, takesRevision: takesRevision(plan, (keys) => existing.has(keys)) };
  }

  /**
   * Checks a write before its commit. `compares` and `operations` are what it would carry out.
   * @throws Failure if it would hold up its groups for long, or its response would be too large.
   */
  *checkLimits(compares: readonly Compare[], operations: readonly RequestOp[]): Flow<void> {
    const { flows, resultBytesMax, repeatedKeysMax } = this.#options;
    const scans = compares.filter((compare) => !isOneKey(compare));
    const costly = operations.filter((op) => copiesStoredKeys(op) || !isOneKey(keysOf(op)));
    const comparesOf = byGroup(this.routing, scans, (compare) => compare);
    const operationsIn = byGroup(this.routing, costly, keysOf);
    const reads = [...new Set([...comparesOf.keys(), ...operationsIn.keys()])].map((group) => {
      const compare = comparesOf.get(group) ?? [];
      const success = operationsIn.get(group) ?? [];
      return this.#read(group, { estimate: { compare, success, failure: [] }, repeatedKeysMax });
    });
    const bytes = (yield* flows.all(reads)).reduce((sum, { resultBytes }) => sum + resultBytes, 0);
    if (bytes > resultBytesMax) throw new Failure("shardReplyTooLarge");
  }

  /** Executes the ranges among `operations`. */
  *readRanges(operations: readonly RequestOp[], into: Responses, memory: CallMemory): Flow<void> {
    const ranges = operations.filter(({ request }) => request?.case === "requestRange");
    const rangeOf = (op: RequestOp): RangeRequest => op.request!.value as RangeRequest;
    if (ranges.length === 0) return;
    const { flows } = this.#options;
    const firsts = new Map(
      ranges.map((op) => {
        const range = rangeOf(op);
        return [op, firstGroupRange(range, this.routing.groupsOf(range).length)];
      }),
    );
    const read = this.#readPages.bind(this, memory);
    function* readInto(groups: Map<number, RequestOp[]>, askedOf: typeof rangeOf): Flow<void> {
      const all = yield* flows.all(
        [...groups].map(([group, own]) => read(group, own.map(askedOf))),
      );
      for (const [at, [group, own]] of [...groups].entries()) {
        for (const [position, op] of own.entries()) into.set(group, op, all[at]![position]!);
      }
    }
    yield* readInto(byGroup(this.routing, ranges, rangeOf), (op) => firsts.get(op)!);
    const again = new Map<number, RequestOp[]>();
    for (const op of ranges) {
      for (const group of yield* flows.sliced(shortGroups(rangeOf(op), into.rangesOf(op)))) {
        again.set(group, [...(again.get(group) ?? []), op]);
      }
    }
    yield* readInto(again, (op) => groupRange(rangeOf(op)));
  }

  /** Merges the responses of the groups. `before` is the revision on which `plan` was executed. */
  *respond(
    responses: Responses,
    plan: TxnPlan,
    before: number,
    memory: CallMemory,
  ): Flow<TxnResponse> {
    const { flows } = this.#options;
    // These are the results of a commit, which can no longer be refused.
    yield* flows.sliced(responses.decoding((bytes) => memory.take(bytes)));
    return yield* flows.sliced(responses.of(plan, before));
  }

  /** Those of `leases` that now have keys in one of `groups`, possibly several times. */
  *leasesWithKeys(leases: bigint[], groups: readonly number[]): Flow<bigint[]> {
    const reads = groups.map((group) => this.#read(group, { leases }));
    return (yield* this.#options.flows.all(reads)).flatMap((answer) => answer.leases);
  }

  /** The keys that a lease has now. */
  *leaseKeys(lease: bigint, groups: readonly number[], memory: CallMemory): Flow<Uint8Array[]> {
    const reads = groups.map((group) => this.#leaseKeysIn(group, lease, memory));
    return (yield* this.#options.flows.all(reads)).flat();
  }

  *#leaseKeysIn(group: number, lease: bigint, memory: CallMemory): Flow<Uint8Array[]> {
    const { leaseKeys } = yield* this.#read(group, { lease });
    const bytes = leaseKeys.reduce((sum, { length }) => sum + DECODED_KV_BYTES + length, 0);
    if (!memory.tryTake(bytes)) throw new Failure("tooManyRequests");
    return leaseKeys;
  }

  *#probe(probes: readonly Compare[]): Flow<Map<Compare, pb.Probed>> {
    const found = new Map<Compare, pb.Probed>();
    const groups = byGroup(this.routing, probes, (probe) => probe);
    for (const [, own, answer] of yield* this.#readEach(groups, (each) => ({ probes: each }))) {
      for (const [at, probe] of own.entries()) {
        const known = found.get(probe);
        const next = answer.probes[at]!;
        // A compare must hold for every key. The verdict on no keys counts only if all are empty.
        if (known?.exists !== true || (next.exists && !next.holds)) found.set(probe, next);
      }
    }
    return found;
  }

  /** Reads `ranges` of one group, and changes that array. Each page is reserved beforehand. */
  *#readPages(memory: CallMemory, group: number, ranges: RangeRequest[]): Flow<RangeResponse[]> {
    const { flows, readBytesMax } = this.#options;
    const responses: RangeResponse[] = [];
    let isContinued = false;
    let at = 0;
    let pageBytes = FIRST_PAGE_BYTES;
    let reservedBytes = FIRST_PAGE_BYTES;
    while (at < ranges.length) {
      yield* memory.reserve(reservedBytes, flows, this.untilMs);
      const read = { ranges: ranges.slice(at, at + PAGE_RANGES_MAX), pageBytes };
      const { pages, neededBytes } = yield* this.#readPage(memory, group, read, reservedBytes);
      if (memory.heldBytes + neededBytes > readBytesMax) throw new Failure("shardReadTooLarge");
      for (const page of pages) {
        const rest = restOf(ranges[at]!, page);
        if (isContinued) responses.at(-1)!.kvs.push(...page.kvs);
        else responses.push(page);
        responses.at(-1)!.more = page.more;
        isContinued = rest !== null;
        if (rest === null) at += 1;
        else ranges[at] = rest;
      }
      pageBytes = READ_PAGE_BYTES;
      reservedBytes = Math.max(pageBytes, neededBytes);
    }
    return responses;
  }

  /**
   * A sorted range comes whole, and can be much larger than its reservation. If memory is short,
   * it is dropped, and `neededBytes` says what to reserve for the next attempt.
   */
  *#readPage(
    memory: CallMemory,
    group: number,
    read: Partial<pb.Read>,
    reservedBytes: number,
  ): Flow<{ pages: RangeResponse[]; neededBytes: number }> {
    const { result } = yield* this.#read(group, read);
    memory.failIfClosed();
    const value = decodeTxnResponse(result, 0, result.length);
    const bytes = weightOf({ case: "responseTxn", value });
    memory.take(-reservedBytes);
    // A page in key order exceeds its size by one key.
    if (bytes <= 2 * reservedBytes) memory.take(bytes);
    else if (!memory.tryTake(bytes)) return { pages: [], neededBytes: bytes };
    return {
      pages: value.responses.map(({ response }) => response!.value as RangeResponse),
      neededBytes: 0,
    };
  }

  /** Sends one read to each group of `groups`. Returns the group and its items with each answer. */
  *#readEach<T>(
    groups: ReadonlyMap<number, T[]>,
    readOf: (own: T[]) => Partial<pb.Read>,
  ): Flow<(readonly [number, T[], pb.Answer])[]> {
    const list = [...groups];
    const reads = list.map(([group, own]) => this.#read(group, readOf(own)));
    const answers = yield* this.#options.flows.all(reads);
    return list.map(([group, own], at) => [group, own, answers[at]!]);
  }

  *#read(group: number, fields: Partial<pb.Read>): Flow<pb.Answer> {
    const value = { ...pb.createRead(), ...fields, revision: this.revision };
    const answer = yield* this.#options.client.read(group, value, this.untilMs, this.#request);
    if (answer?.status === pb.AnswerStatus.COMPACTED) throw new Overtaken();
    return settled(answer);
  }
}

/** What remains of `range` if its group has ended `page` early; otherwise null. */
function restOf(range: RangeRequest, { kvs, more }: RangeResponse): RangeRequest | null {
  const { isPlain, limit } = planRange(range);
  if (!isPlain || !more || kvs.length === 0 || kvs.length >= limit) return null;
  const key = joinBytes([kvs.at(-1)!.key, Uint8Array.of(0)]);
  return { ...range, key, limit: Math.max(0, range.limit - kvs.length) };
}

/** For each group that `items` touch, those that touch it, in order. */
export function byGroup<T>(
  routing: Routing,
  items: readonly T[],
  keysOf: (item: T) => Keys,
): Map<number, T[]> {
  const groups = new Map<number, T[]>();
  for (const item of items) {
    for (const group of routing.groupsOf(keysOf(item))) {
      const own = groups.get(group);
      if (own === undefined) groups.set(group, [item]);
      else own.push(item);
    }
  }
  return groups;
}

function isPut({ rangeEnd }: Keys): boolean {
  return rangeEnd === undefined;
}
