// The workloads of `bench`. Each writes only below `Bench.prefix`.
import { hash, randomBytes } from "node:crypto";
import type { Client } from "../../../client/index.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import type { FlagSet } from "../../common/flags.ts";
import { isSerializable } from "../command/get.ts";
import { boundedFlag } from "../command/key-args.ts";
import { rawBytes } from "../../../base/text.ts";
import { errorText } from "../command/session.ts";
import type { Io } from "../io.ts";
import { Latencies } from "./latencies.ts";
import { type Measurement, runLoad } from "./load.ts";

/** Key numbers are padded to this width, so that they sort in order. */
const KEY_DIGITS = 10;
/** Each watcher is a stream with its own buffers in this process. */
const WATCHERS_MAX = 10_000;
/** A value of the watch workload begins with the time of its put, as a float64. */
const TIMESTAMP_BYTES = 8;
/** How often the watch workload checks whether all events have arrived, in ms. */
const POLL_MS = 10;

/** The settings and connections of one run. */
export interface Bench {
  readonly flags: FlagSet;
  readonly io: Io;
  readonly signal: AbortSignal;
  /** A byte string that is unique to this run. */
  readonly prefix: string;
  readonly total: number;
  readonly concurrency: number;
  readonly rate: number;
  readonly valueBytes: number;
  readonly timeoutMs: number;
  readonly clientFor: (index: number) => Client;
}

/** Yields the measurement of each phase. */
export type Workload = (bench: Bench) => AsyncGenerator<Measurement>;

function measure(bench: Bench, name: string, send: (index: number) => Promise<unknown>) {
  const { total, concurrency, rate, io, signal } = bench;
  return runLoad({ name, total, concurrency, rate, send }, io, signal);
}

function numberedKey({ prefix }: Bench, index: number): Uint8Array {
  return rawBytes(prefix + String(index).padStart(KEY_DIGITS, "0"));
}

/** A version 4 UUID derived from the run and `index`, so that no list of keys is needed. */
function uuidKey({ prefix }: Bench, index: number): Uint8Array {
  const digits = hash("sha256", `${prefix}${index}`);
  const parts = /^(.{8})(.{4})(.{3})(.{3})(.{12}).*/;
  return rawBytes(prefix + digits.replace(parts, "$1-$2-4$3-8$4-$5"));
}

/** Returns a function that puts a value under `keyOf(index)`. */
function puts(bench: Bench, keyOf: (index: number) => Uint8Array) {
  const { clientFor, timeoutMs } = bench;
  const value = randomBytes(bench.valueBytes);
  return (index: number) => clientFor(index).kv.put(keyOf(index), value, { timeoutMs });
}

function expectCount(found: number, wanted: number): void {
  if (found !== wanted) throw new ToolError(Exit.error, `found ${found} keys instead of ${wanted}`);
}

/** Puts, cycling through `--keys` keys. */
export async function* putWorkload(bench: Bench): AsyncGenerator<Measurement> {
  const keys = boundedFlag(bench.flags, "keys", 1);
  const put = puts(bench, (index) => numberedKey(bench, index % keys));
  yield measure(bench, "put", put);
}

/** Writes `--keys` keys, then reads `--limit` adjacent keys with each request. */
export async function* rangeWorkload(bench: Bench): AsyncGenerator<Measurement> {
  const { flags, clientFor, timeoutMs } = bench;
  const keys = boundedFlag(flags, "keys", 1);
  const limit = boundedFlag(flags, "limit", 1, keys);
  const serializable = isSerializable(flags.text("consistency"), flags.text("consistency"));
  const put = puts(bench, (index) => numberedKey(bench, index));
  const prepared = await measure({ ...bench, total: keys, rate: 0 }, "prepare", put);
  if (prepared.errors.size > 0) return yield prepared;
  yield measure(bench, "range", async (index) => {
    const first = index % (keys - limit + 1);
    const end = limit === 1 ? {} : { rangeEnd: numberedKey(bench, first + limit) };
    const options = { ...end, serializable, timeoutMs };
    const { kvs } = await clientFor(index).kv.range(numberedKey(bench, first), options);
    // A serializable read may reach a member that does not have the keys yet.
    if (!serializable) expectCount(kvs.length, limit);
  });
}

/** Inserts `--total` UUID keys, reads each, and deletes each. */
export async function* crudWorkload(bench: Bench): AsyncGenerator<Measurement> {
  const { clientFor, timeoutMs } = bench;
  const keyOf = (index: number): Uint8Array => uuidKey(bench, index);
  yield measure(bench, "insert", puts(bench, keyOf));
  yield measure(bench, "query", async (index) => {
    expectCount((await clientFor(index).kv.range(keyOf(index), { timeoutMs })).kvs.length, 1);
  });
  yield measure(bench, "delete", async (index) => {
    expectCount((await clientFor(index).kv.delete(keyOf(index), { timeoutMs })).deleted, 1);
  });
}

/** Puts keys that `--watchers` watchers follow, and measures from each put to its events. */
export async function* watchWorkload(bench: Bench): AsyncGenerator<Measurement> {
  const { io, clientFor, timeoutMs, signal } = bench;
  const count = boundedFlag(bench.flags, "watchers", 1, WATCHERS_MAX);
  const latencies = new Latencies();
  const errors = new Map<string, number>();
  const fail = (text: string, times: number) => errors.set(text, (errors.get(text) ?? 0) + times);
  const stops = Array.from({ length: count }, () => new AbortController());
  let created = 0;
  let activeMs = io.nowMs();
  const watch = async (stop: AbortController, at: number): Promise<void> => {
    const options = { prefix: true, createdNotify: true, signal: stop.signal };
    try {
      for await (const { events } of clientFor(at).watch(rawBytes(bench.prefix), options)) {
        activeMs = io.nowMs();
        if (events.length === 0) created += 1;
        for (const { type, kv } of events) {
          if (type === "put") latencies.record(activeMs - Buffer.from(kv.value).readDoubleBE());
        }
      }
    } catch (error) {
      if (!stop.signal.aborted) fail(errorText(error), 1);
    }
  };
  /** Waits until `isDone`, an error, or a timeout without any response. */
  const until = async (isDone: () => boolean): Promise<void> => {
    activeMs = io.nowMs();
    while (!isDone() && errors.size === 0 && !signal.aborted && io.nowMs() < activeMs + timeoutMs) {
      await io.sleep(POLL_MS);
    }
  };
  const watching = Promise.all(stops.map(watch));
  try {
    await until(() => created === count);
    const startMs = io.nowMs();
    const written = await measure(bench, "put", (index) => {
      const value = Buffer.alloc(Math.max(bench.valueBytes, TIMESTAMP_BYTES));
      value.writeDoubleBE(io.nowMs());
      return clientFor(index).kv.put(numberedKey(bench, index), value, { timeoutMs });
    });
    const missing = (): number => written.latencies.count * count - latencies.count;
    await until(() => missing() <= 0);
    if (missing() > 0 && !signal.aborted) fail("event not received", missing());
    const elapsedMs = io.nowMs() - startMs;
    yield written;
    yield { name: "events", latencies, errors, elapsedMs };
  } finally {
    for (const stop of stops) stop.abort();
    await watching;
  }
}
