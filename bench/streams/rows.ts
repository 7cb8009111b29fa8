/** The measurements of watches and leases. Each row runs alone on a fresh server. */
import { setTimeout as sleep } from "node:timers/promises";
import { createRequest } from "../../test/compat/watch/watch-call.ts";
import { grpcMessage, RawPeer, requestBlock } from "../../test/integration/fairness/raw-peer.ts";
import { Flag, FrameType } from "../../src/wire/h2/frames.ts";
import { rawFrame } from "../../src/wire/h2/testing/raw-frames.ts";
import { load } from "../loader.ts";
import { median, memoryOf } from "../proc.ts";
import type { Server, TlsSettings } from "../servers.ts";
import { crowd } from "./crowds.ts";
import { measure, whileThere } from "./driver.ts";
import type { StreamsResult } from "./driver.ts";

/** Figures of a row by name, e.g. "events per CPU second". */
export type Figures = Readonly<Record<string, number>>;

/** One row of the table: what is measured, and how. */
export interface StreamsRow {
  readonly name: string;
  /** Description of the row for the reader of the table. */
  readonly what: string;
  /**
   * Number of revisions in the server's history before the row starts, each a put of a small value.
   */
  readonly revisions?: number;
  /** True if the server requires mutual TLS. `measure` then gets the settings. */
  readonly hasTls?: boolean;
  readonly measure: (server: Server, tls?: TlsSettings) => Promise<Figures>;
}

const MS = 1000;
/**
 * Times of a run in seconds. V8 compiles hot code within about the first second, so the warm-up
 * covers it.
 */
const WARM = { warmup: 2, seconds: 3 };
/**
 * Length of the history for the catch-up, and how many seconds a server may take to send it. The
 * speed is computed from what arrived by then.
 */
const HISTORY_REVISIONS = 1_000_000;
const CATCH_UP_SECONDS = 30;
/**
 * How often the p99 of puts is measured with and without a stalled watcher. The runs are short and
 * alternate, because on a busy machine the p99 changes by a factor of five from one second to the
 * next.
 */
const STALL_PAIRS = 25;
const STALL_WINDOW_BYTES = 65_535;
/**
 * Memory counts as settled when it has not fallen for this long. Skein frees memory after 5 s
 * without work.
 */
const SETTLED_MS = 8000;
const SETTLE_MAX_MS = 30_000;
/**
 * Number of puts before the first memory reading, so that the base includes what any load leaves
 * behind.
 */
const BASE_PUTS = 50_000;

function fanOut(watchers: number, conns: number): StreamsRow {
  const count = watchers.toLocaleString("en-US");
  return {
    name: `fan-out ${watchers}`,
    what: `one key, ${count} watchers on ${conns} connections, next put once all have the event`,
    measure: async (server) => {
      const found = await measure(server, "watch", { conns, count: watchers, ...WARM });
      return { "events per CPU second": 1e6 / found.cpu_us_per_op, ...latency(found) };
    },
  };
}

function latency({ p50_us: p50, p99_us: p99 }: StreamsResult): Figures {
  return { "put to event p50 ms": p50 / MS, "put to event p99 ms": p99 / MS };
}

function fixedRate(
  name: string,
  what: string,
  flags: Readonly<Record<string, number>>,
): StreamsRow {
  return {
    name,
    what: `${what}, 500 puts a second`,
    measure: async (server) => {
      const found = await measure(server, "watch", { rate: 500, ...WARM, ...flags });
      return { ...latency(found), "CPU ms per second": (found.cpu_seconds * MS) / found.seconds };
    },
  };
}

async function catchUp(server: Server): Promise<Figures> {
  const { revision } = await load({ addr: server.address, workload: "range", count: 1 });
  const flags = { from: 2, until: revision, keys: 0, seconds: CATCH_UP_SECONDS };
  const found = await measure(server, "catch-up", flags);
  return { "revisions per second": found.throughput, "revisions read": found.ops };
}

/** Renews leases with `inflight` requests in flight on each connection. */
function keepAlive(inflight: number, what: string): StreamsRow {
  return {
    name: `keep-alive 100×${inflight}`,
    what: `10,000 leases renewed on 100 connections, ${what}`,
    measure: async (server) => {
      const flags = { conns: 100, count: 10_000, inflight, ...WARM };
      const found = await measure(server, "keep-alive", flags);
      return {
        "renewals per CPU second": 1e6 / found.cpu_us_per_op,
        "renewals per second": found.throughput,
        "p99 ms": found.p99_us / MS,
      };
    },
  };
}

async function expiry(server: Server): Promise<Figures> {
  const found = await measure(server, "expiry", { conns: 17, count: 10_000, ttl: 10 });
  return { "seconds until all keys are gone": found.seconds };
}

/** Opens a watch of all keys that reads its first 64 KiB and then nothing more. */
async function stalledWatcher(server: Server): Promise<RawPeer> {
  const peer = await RawPeer.connect(Number(server.address.split(":")[1]), STALL_WINDOW_BYTES);
  const block = requestBlock("/etcdserverpb.Watch/Watch");
  const create = grpcMessage(createRequest({ key: "\0", rangeEnd: "\0" }));
  await peer.send(
    rawFrame(FrameType.headers, Flag.endHeaders, 1, block),
    rawFrame(FrameType.data, 0, 1, create),
  );
  return peer;
}

async function putP99(server: Server, seed: number): Promise<number> {
  const shape = { conns: 16, inflight: 16, rate: 2000, seconds: 1, warmup: 0.5 };
  const flags = { workload: "put", keys: 10_000, verify: 0, seed, ...shape };
  return (await load({ addr: server.address, ...flags })).p99_us / MS;
}

async function putP99BesideStalled(server: Server, seed: number): Promise<number> {
  const peer = await stalledWatcher(server);
  try {
    return await putP99(server, seed);
  } finally {
    peer.close();
  }
}

async function stalled(server: Server): Promise<Figures> {
  await putP99(server, 1);
  const without: number[] = [];
  const beside: number[] = [];
  for (let pair = 0; pair < STALL_PAIRS; pair += 1) {
    const seed = 2 * pair + 2;
    if (pair % 2 === 0) without.push(await putP99(server, seed));
    beside.push(await putP99BesideStalled(server, seed + 1));
    if (pair % 2 === 1) without.push(await putP99(server, seed));
  }
  const pairs = without.map((ms, at) => ({ ratio: beside[at]! / ms, more: beside[at]! - ms }));
  return {
    "put p99 ms without": median(without),
    "put p99 ms with": median(beside),
    "with ÷ without": median(pairs.map(({ ratio }) => ratio)),
    "ms more with": median(pairs.map(({ more }) => more)),
  };
}

/** The server's resident set in MiB, once it has stopped falling. */
async function settledMib(server: Server): Promise<number> {
  const startMs = performance.now();
  let lowest = Infinity;
  let lowestMs = startMs;
  while (performance.now() - lowestMs < SETTLED_MS && performance.now() - startMs < SETTLE_MAX_MS) {
    const { rssMib } = memoryOf(server.pid);
    if (rssMib < lowest - 1) {
      lowest = rssMib;
      lowestMs = performance.now();
    }
    await sleep(100);
  }
  return lowest;
}

/** Memory that 100,000 idle watchers or leases add to a server that has already worked. */
function memory(mode: "idle-watchers" | "idle-leases", what: string): StreamsRow {
  const conns = mode === "idle-leases" ? 1 : 100;
  return {
    name: mode,
    what,
    measure: async (server) => {
      const puts = { workload: "put", keys: 1000, count: BASE_PUTS, verify: 0 };
      await load({ addr: server.address, ...puts });
      const before = await settledMib(server);
      const many = { conns, count: 100_000, ttl: 3600, keys: 100_000 };
      const after = await whileThere(server, mode, many, () => settledMib(server));
      return { "MiB above base": after - before };
    },
  };
}

/** All rows of the table. */
export const STREAMS_ROWS: readonly StreamsRow[] = [
  fanOut(1600, 16),
  fanOut(10_000, 100),
  fixedRate("latency", "one watcher of one key", { conns: 1, count: 1 }),
  fixedRate("10k keys", "10,000 watchers of 10,000 keys on 100 connections", {
    conns: 100,
    count: 10_000,
    keys: 10_000,
  }),
  {
    name: "catch-up",
    what: `one watcher, from the first of 1,000,000 revisions; at most ${CATCH_UP_SECONDS} s`,
    revisions: HISTORY_REVISIONS,
    measure: catchUp,
  },
  keepAlive(10, "ten at a time, like clients with many leases"),
  keepAlive(1, "one at a time"),
  { name: "expiry", what: "10,000 leases with a key each, expiring together", measure: expiry },
  {
    name: "stalled watcher",
    what: "2,000 puts a second, with a watcher of all keys that does not read",
    measure: stalled,
  },
  memory(
    "idle-watchers",
    "100,000 watchers of as many keys on 100 connections; baseline after puts",
  ),
  memory("idle-leases", "100,000 leases; baseline after puts"),
  {
    name: "deletion",
    what: "one request deletes 100,000 keys; 100 prefix watchers with prev_kv on one stream",
    measure: crowd("deletion"),
  },
  {
    name: "put beside watchers",
    what: "other puts, while a key with 1,000 TLS watchers changes 40 times a second, for 7 s",
    hasTls: true,
    measure: crowd("crowd"),
  },
];
