// Finds the busiest keys, prefixes and clients from a random sample of the requests.
//
// Invariant: only a key is copied from a request, never a value or a password.

import { hostOf } from "../../base/address.ts";
import { byteText, rawBytes } from "../../base/text.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Random } from "../../platform/random.ts";
import type { TxnRequest } from "../../proto/gen/etcdserverpb.ts";
import type { ActivityResponse, Traffic } from "../../proto/gen/skeinpb.ts";
import { ProtoError } from "../../proto/wire.ts";
import { TxnSummary } from "../../rpc/audit/txn-summary.ts";
import type { Call, Interceptor } from "../../rpc/call.ts";
import type { MethodPath, RequestOf, RpcMethod } from "../../rpc/methods.ts";
import { isReadRequest } from "../../rpc/reads.ts";
import type { Caller } from "../../rpc/rpc.ts";
import { FROM_CONSOLE } from "../../wire/grpc/metadata.ts";
import { type Counts, HeavyHitters } from "./heavy-hitters.ts";

/** Items in each list of a response: one screen. */
export const ITEMS_MAX = 20;
/** Longer keys are cut, which bounds the sketches and the response. */
export const KEY_BYTES_MAX = 256;
/** A report covers the current period and the one before it. */
const PERIOD_MS = 10_000;
/** A sample takes some microseconds, so this rate costs under 1 % of a core. */
const SAMPLES_PER_SECOND = 1000;
/** The sampling interval follows the load after this many samples, or after one second. */
const ADAPT_AFTER_SAMPLES = 100;
/** Even uniform traffic has a first key. A main key or client needs this share of the requests, */
const MAIN_SHARE_MIN = 0.1;
/** and this many times the requests of the second. */
const MAIN_LEAD_MIN = 2;
/** A key's prefix has at most this many segments, as in /registry/pods/default/. */
const PREFIX = /^\/?(?:[^/]*\/){1,3}/;

/** Methods whose request names a key or a lock in the field `key` or `name`. */
const HAS_KEY = /\/(Range|RangeStream|Put|DeleteRange|Lock|Unlock|Campaign|Leader|Observe)$/;
/** The methods that `skeinctl top` polls. */
const IS_POLLED = /\.(Insight\/\w+|Maintenance\/Status|Cluster\/MemberList)$/;

/** True for the calls of the tools that show the report. They would lead it on a quiet member. */
function isMonitoring({ id, method, frontEnd }: Call): boolean {
  return IS_POLLED.test(method.path) || frontEnd!.metadata(id, FROM_CONSOLE) !== undefined;
}

/** The name of a client in reports. A client's port changes with every connection. */
export function clientName({ user, address }: Caller): string {
  return user === null || user === "" ? hostOf(address) : `${user}@${hostOf(address)}`;
}

/** The sketches of one period. A pair is a key or prefix together with a client. */
class Period {
  readonly startMs: number;
  requests = 0;
  readonly keys = new HeavyHitters();
  readonly prefixes = new HeavyHitters();
  readonly clients = new HeavyHitters();
  readonly keyPairs = new HeavyHitters();
  readonly prefixPairs = new HeavyHitters();

  constructor(startMs: number) {
    this.startMs = startMs;
  }
}

/** Keys are Latin-1 text, so this character cannot occur in one. */
const PAIR_SEPARATOR = "\u0100";

/** A request that is not sampled costs one decrement. */
export class TrafficSampler implements Interceptor {
  readonly #clock: Clock;
  readonly #random: Random;
  /** The oldest first; one or two. */
  #periods: Period[];
  /** On average, one of this many requests is sampled. */
  #interval = 1;
  #untilSample = 1;
  #adaptedMs: number;
  #samplesSinceAdapted = 0;

  constructor(clock: Clock, random: Random) {
    this.#clock = clock;
    this.#random = random;
    this.#adaptedMs = clock.monotonicMs();
    this.#periods = [new Period(this.#adaptedMs)];
  }

  admit(call: Call, bytes: Uint8Array, start: number, end: number): null {
    if (--this.#untilSample > 0) return null;
    const nowMs = this.#clock.monotonicMs();
    // A lock's own reads and writes are not requests of its client.
    if (call.frontEnd!.isInProcess !== true) {
      const request = describe(call.method, bytes, start, end);
      const period = this.#periodAt(nowMs);
      if (request.isWrite || !isMonitoring(call)) this.#record(period, call.caller, request);
      // Under load these reads count for their client, so that a flood of them cannot hide.
      else if (this.#interval > 1)
        this.#record(period, call.caller, { key: undefined, isWrite: false });
    }
    this.#adapt(nowMs);
    // A fixed distance could miss a client whose requests come in a fixed order.
    this.#untilSample = 1 + (this.#random.uint32() % (2 * this.#interval - 1));
    return null;
  }

  report(): Pick<ActivityResponse, "windowMs" | "requests" | "keys" | "prefixes" | "clients"> {
    const nowMs = this.#clock.monotonicMs();
    this.#periodAt(nowMs);
    const periods = this.#periods;
    const top = (name: Exclude<keyof Period, "startMs" | "requests">): Counts[] =>
      HeavyHitters.merge(periods.map((period) => period[name]));
    const keyPairs = top("keyPairs").map(splitPair);
    const withClient = (pairs: readonly CountedPair[]) => (counts: Counts) => {
      const own = pairs.filter(({ key }) => key === counts.item);
      const { client = "", address = "" } = mainPair(own, counts) ?? {};
      return traffic(counts, { key: counts.item, client, address });
    };
    const withKey = (counts: Counts): Traffic => {
      const own = keyPairs.filter(({ client }) => client === counts.item);
      const key = mainPair(own, counts)?.key ?? "";
      return traffic(counts, { key, client: counts.item, address: counts.address });
    };
    const prefixPairs = top("prefixPairs").map(splitPair);
    return {
      windowMs: Math.round(nowMs - periods[0]!.startMs),
      requests: periods.reduce((sum, { requests }) => sum + requests, 0),
      keys: top("keys").slice(0, ITEMS_MAX).map(withClient(keyPairs)),
      prefixes: top("prefixes").slice(0, ITEMS_MAX).map(withClient(prefixPairs)),
      clients: top("clients").slice(0, ITEMS_MAX).map(withKey),
    };
  }

  #record(period: Period, caller: Caller, { key, isWrite }: Request): void {
    const sample = { isWrite, weight: this.#interval, address: caller.address };
    const client = clientName(caller).slice(0, KEY_BYTES_MAX);
    period.requests += sample.weight;
    period.clients.add(client, sample);
    if (key === undefined || key.length === 0) return;
    const text = byteText(key.subarray(0, KEY_BYTES_MAX));
    period.keys.add(text, sample);
    period.keyPairs.add(text + PAIR_SEPARATOR + client, sample);
    const prefix = PREFIX.exec(text)?.[0];
    if (prefix === undefined) return;
    period.prefixes.add(prefix, sample);
    period.prefixPairs.add(prefix + PAIR_SEPARATOR + client, sample);
  }

  /** Returns the current period, and forgets those that are too old. */
  #periodAt(nowMs: number): Period {
    const latest = this.#periods.at(-1)!;
    const passed = Math.floor((nowMs - latest.startMs) / PERIOD_MS);
    if (passed === 0) return latest;
    const startMs = latest.startMs + passed * PERIOD_MS;
    this.#periods = [passed === 1 ? latest : new Period(startMs - PERIOD_MS), new Period(startMs)];
    return this.#periods[1]!;
  }

  #adapt(nowMs: number): void {
    const seconds = Math.max(nowMs - this.#adaptedMs, 1) / 1000;
    if (++this.#samplesSinceAdapted < ADAPT_AFTER_SAMPLES && seconds < 1) return;
    const requestsPerSecond = (this.#samplesSinceAdapted * this.#interval) / seconds;
    this.#interval = Math.max(1, Math.round(requestsPerSecond / SAMPLES_PER_SECOND));
    this.#adaptedMs = nowMs;
    this.#samplesSinceAdapted = 0;
  }
}

interface Request {
  readonly key: Uint8Array | undefined;
  readonly isWrite: boolean;
}

/** The key of the first put or deletion. The branch that runs is not known yet. */
function firstWrittenKey({ success, failure }: TxnRequest): Uint8Array | undefined {
  for (const { request } of [...success, ...failure]) {
    if (request?.case === "requestPut" || request?.case === "requestDeleteRange") {
      return request.value.key;
    }
    const nested = request?.case === "requestTxn" ? firstWrittenKey(request.value) : undefined;
    if (nested !== undefined) return nested;
  }
  return undefined;
}

/**
 * Returns the key of an encoded request, and whether the request writes. For a transaction, that is
 * the first key that it writes, or else the first key that it reads.
 */
function describe(method: RpcMethod, bytes: Uint8Array, start: number, end: number): Request {
  const isWrite = method.effect !== "read";
  try {
    if (method.path === "etcdserverpb.KV/Txn") {
      const { decoded, isWrite } = new TxnSummary(bytes, start, end);
      if (isWrite) return { key: firstWrittenKey(decoded), isWrite };
      const first = decoded.compare[0] ?? decoded.success[0]?.request?.value;
      return { key: first !== undefined && "key" in first ? first.key : undefined, isWrite };
    }
    if (method.effect === "byRequest") {
      const request = method.decode(bytes, start, end) as RequestOf<MethodPath>;
      return { key: undefined, isWrite: !isReadRequest(method.path as MethodPath, request) };
    }
    if (!HAS_KEY.test(method.path)) return { key: undefined, isWrite };
    const { key, name } = method.decode(bytes, start, end) as Partial<Record<string, Uint8Array>>;
    return { key: key ?? name, isWrite };
  } catch (error) {
    // The handler reports a malformed request, with etcd's text.
    if (error instanceof ProtoError) return { key: undefined, isWrite };
    throw error;
  }
}

interface Pair {
  readonly key: string;
  readonly client: string;
  readonly address: string;
}

interface CountedPair extends Pair {
  readonly requests: number;
}

function splitPair({ item, address, reads, writes }: Counts): CountedPair {
  const at = item.indexOf(PAIR_SEPARATOR);
  return { key: item.slice(0, at), client: item.slice(at + 1), address, requests: reads + writes };
}

/** The first of an item's pairs, which are sorted by requests, if it stands out. */
function mainPair([first, second]: readonly CountedPair[], item: Counts): Pair | undefined {
  const share = MAIN_SHARE_MIN * (item.reads + item.writes);
  const needed = Math.max(share, MAIN_LEAD_MIN * (second?.requests ?? 0));
  return first !== undefined && first.requests >= needed ? first : undefined;
}

function traffic({ reads, writes }: Counts, { key, client, address }: Pair): Traffic {
  return {
    key: rawBytes(key),
    client,
    address,
    reads,
    writes,
  };
}
