import { setTimeout as sleep } from "node:timers/promises";
import { readFileSync } from "node:fs";
import { memoryOf } from "../../../bench/proc.ts";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import type { Client } from "../../../src/client/index.ts";
import {
  createRangeRequest,
  encodeRangeRequestToBytes,
  type RangeRequest,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { FrameType } from "../../../src/wire/h2/frames.ts";
import { data, headers, rawFrame, rstStream } from "../../../src/wire/h2/testing/raw-frames.ts";
import { ErrorCode } from "../../../src/wire/h2/types.ts";
import { grpcMessage, RawPeer, requestBlock } from "./raw-peer.ts";

/**
 * A key whose replies are so small that they are copied into memory and wait there until the client
 * reads.
 */
export const COPIED_KEY = "budget/copied";
export const COPIED_VALUE_BYTES = 16_000;
/** A key whose replies wait for a time slice, and are copied only while much memory is free. */
export const LARGE_KEY = "budget/large";
export const LARGE_VALUE_BYTES = 60_000;
/**
 * Prefix of many keys. Lists of them are produced while the client reads; sorted lists also need a
 * table in memory.
 */
export const LIST_PREFIX = "budget/list/";

/**
 * Limit for the server's growth over a fresh one, in MiB, whatever has happened. It is the sum of
 * the budgets for calls (224 MiB, and a quarter more for clients that hold little), header blocks
 * (64) and ranges (256).
 */
const GROWTH_MAX_MIB = 640;

/** The largest frame that every server takes. */
const FRAME_BYTES = 16_384;
/** A request with such a range end fits into the window of its stream. */
const LONG_END_BYTES = 900_000;

const SETTLE_STEP_MS = 200;
const SETTLE_MAX_MS = 30_000;
/** CPU time that an idle server may use within one step, in units of 10 ms. */
const SETTLED_TICKS = 2;
const TICK_NS = 10_000_000;

/** A part of the memory budget, and an attack that uses it up. */
export interface Part {
  readonly name: string;
  /** Uses the part up. Returns the clients, which keep everything until they are closed. */
  attack(port: number): Promise<readonly RawPeer[]>;
  /**
   * True when the server must refuse some requests. False when it limits each client so well that
   * this is not necessary.
   */
  readonly refuses: boolean;
}

const range = requestBlock("/etcdserverpb.KV/Range");
const rangeStream = requestBlock("/etcdserverpb.KV/RangeStream");
const put = requestBlock("/etcdserverpb.KV/Put");
const id = (i: number): number => 2 * i + 1;

async function peers(
  count: number,
  work: (number: number) => Promise<RawPeer>,
): Promise<readonly RawPeer[]> {
  const made: RawPeer[] = [];
  for (let number = 0; number < count; number += 1) made.push(await work(number));
  return made;
}

/** Sends `streams` requests on one connection, several hundred per write. */
async function flood(
  peer: RawPeer,
  streams: number,
  frames: (streamId: number) => readonly Uint8Array[],
): Promise<void> {
  const perWrite = 256;
  for (let from = 0; from < streams && !peer.isClosed; from += perWrite) {
    const pieces: Uint8Array[] = [];
    const end = Math.min(streams, from + perWrite);
    for (let i = from; i < end; i += 1) pieces.push(...frames(id(i)));
    if (!(await peer.send(...pieces))) return;
  }
}

/** By version, descending. */
const SORTED = { sortOrder: 2, sortTarget: 1 };
/** At an old revision keys are counted one by one: that takes long, and needs little memory. */
const SLOW_COUNT = { countOnly: true, revision: 1 };

function listRequest(fields: Partial<RangeRequest> = {}, rangeEndBytes = 0): Uint8Array {
  const rangeEnd = new Uint8Array(rangeEndBytes + LIST_PREFIX.length).fill(0xff);
  rangeEnd.set(utf8(`${LIST_PREFIX.slice(0, -1)}0`));
  return grpcMessage(
    encodeRangeRequestToBytes({
      ...createRangeRequest(),
      key: utf8(LIST_PREFIX),
      rangeEnd,
      ...fields,
    }),
  );
}

function getRequest(key: string): Uint8Array {
  return grpcMessage(encodeRangeRequestToBytes({ ...createRangeRequest(), key: utf8(key) }));
}

/** The frames of a call with one request. */
function call(streamId: number, block: Uint8Array, message: Uint8Array): readonly Uint8Array[] {
  const frames = [headers(streamId, block, false)];
  for (let at = 0; at < message.length; at += FRAME_BYTES) {
    const end = at + FRAME_BYTES;
    frames.push(data(streamId, message.subarray(at, end), end >= message.length));
  }
  return frames;
}

/** Sends `streams` requests on each of `connections` and reads none of the replies. */
function stalled(
  connections: number,
  streams: number,
  message: Uint8Array,
): (port: number) => Promise<readonly RawPeer[]> {
  return (port) =>
    peers(connections, async () => {
      const peer = await RawPeer.connect(port, 0);
      await flood(peer, streams, (streamId) => [
        headers(streamId, range, false),
        data(streamId, message, true),
      ]);
      return peer;
    });
}

/** Sends 240 lists, which just fit into the budget of calls, and reads none of the replies. */
function longEnds(block: Uint8Array): (port: number) => Promise<readonly RawPeer[]> {
  const message = listRequest({}, LONG_END_BYTES);
  return (port) =>
    peers(8, async () => {
      const peer = await RawPeer.connect(port, 0);
      for (let i = 0; i < 30; i += 1) await peer.send(...call(id(i), block, message));
      return peer;
    });
}

/**
 * Slow counts keep the jobs of a connection waiting. Behind them come 800 MB of ranges and streams
 * that are cancelled at once, and so count for nothing. In the end the connection is closed.
 */
const cancelledCalls = (port: number): Promise<readonly RawPeer[]> =>
  peers(1, async () => {
    const counts = 10_000;
    const slow = listRequest(SLOW_COUNT);
    const message = listRequest({}, LONG_END_BYTES);
    const peer = await RawPeer.connect(port, 0);
    await flood(peer, counts, (streamId) => call(streamId, range, slow));
    for (let i = counts; i < counts + 900; i += 1) {
      const frames = call(id(i), i % 2 === 0 ? range : rangeStream, message);
      await peer.send(...frames, rstStream(id(i), ErrorCode.cancel));
    }
    peer.close();
    return peer;
  });

const halfReceived = (port: number): Promise<readonly RawPeer[]> => {
  const part = new Uint8Array(16_000);
  // The prefix announces a million bytes, but only a few follow.
  part.set([0, 0, 0x0f, 0, 0]);
  return peers(20, async () => {
    const peer = await RawPeer.connect(port, 65_535);
    await flood(peer, 1200, (streamId) => [
      headers(streamId, put, false),
      data(streamId, part, false),
    ]);
    return peer;
  });
};

const openStreams = (port: number): Promise<readonly RawPeer[]> =>
  peers(12, async () => {
    const peer = await RawPeer.connect(port, 65_535);
    await flood(peer, 40_000, (streamId) => [headers(streamId, range, false)]);
    return peer;
  });

const headerBlocks = (port: number): Promise<readonly RawPeer[]> => {
  const filler = new Uint8Array(16_384);
  return peers(24, async () => {
    const peer = await RawPeer.connect(port, 65_535);
    await peer.send(rawFrame(FrameType.headers, 0, 1, filler));
    // 8 MiB per connection, 192 MiB in all, without an end of the block.
    for (let i = 0; i < 32 && !peer.isClosed; i += 1) {
      const frame = rawFrame(FrameType.continuation, 0, 1, filler);
      await peer.send(...Array.from({ length: 16 }, () => frame));
    }
    return peer;
  });
};

const closedSockets = (port: number): Promise<readonly RawPeer[]> =>
  peers(60, async () => {
    const peer = await RawPeer.connect(port, 2 ** 31 - 1, false);
    const message = listRequest();
    await flood(peer, 64, (streamId) => [
      headers(streamId, range, false),
      data(streamId, message, true),
    ]);
    return peer;
  });

/** Parts of the budget that clients can use up without waiting for the disk; for one server. */
export const PARTS: readonly Part[] = [
  {
    name: "bodies that come half, on many streams",
    attack: halfReceived,
    refuses: true,
  },
  {
    name: "replies that are copied, windows closed",
    attack: stalled(24, 1000, getRequest(COPIED_KEY)),
    refuses: true,
  },
  {
    name: "large values, windows closed",
    attack: stalled(24, 1000, getRequest(LARGE_KEY)),
    refuses: false,
  },
  {
    name: "tiny replies, windows closed",
    attack: stalled(12, 30_000, getRequest("budget/none")),
    refuses: true,
  },
  {
    name: "streams that are opened and left",
    attack: openStreams,
    refuses: true,
  },
  {
    name: "header blocks that do not end",
    attack: headerBlocks,
    refuses: true,
  },
  {
    name: "sorted lists, windows closed",
    attack: stalled(8, 30, listRequest(SORTED)),
    refuses: false,
  },
  {
    name: "lists, sockets not read",
    attack: closedSockets,
    refuses: false,
  },
  {
    name: "a thousand connections that say hello",
    attack: (port) => peers(1000, () => RawPeer.connect(port, 65_535)),
    refuses: false,
  },
];

/**
 * Parts that get a server each. They send hundreds of requests of nearly a megabyte, and how much
 * the process keeps of that after other parts differs by up to 200 MiB from run to run.
 */
export const LONE_PARTS: readonly Part[] = [
  {
    name: "lists with range ends of 900 kB, windows closed",
    attack: longEnds(range),
    refuses: false,
  },
  {
    name: "streams with range ends of 900 kB, windows closed",
    attack: longEnds(rangeStream),
    refuses: false,
  },
  {
    name: "calls that are cancelled while they wait",
    attack: cancelledCalls,
    refuses: false,
  },
];

/**
 * Waits until the server uses little CPU time, and so has processed all input; at most
 * `SETTLE_MAX_MS`. Its waits for a CPU count too, or a starved server would seem idle.
 */
async function settled(pid: number): Promise<void> {
  const ticks = (): number => {
    const stat = readFileSync(`/proc/${pid}/stat`, "latin1");
    const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
    const waitedNs = Number(readFileSync(`/proc/${pid}/schedstat`, "latin1").split(" ")[1]);
    return Number(fields[11]) + Number(fields[12]) + waitedNs / TICK_NS;
  };
  for (let waitedMs = 0; waitedMs < SETTLE_MAX_MS; waitedMs += SETTLE_STEP_MS) {
    const before = ticks();
    await sleep(SETTLE_STEP_MS);
    if (ticks() - before <= SETTLED_TICKS) return;
  }
}

/**
 * Uses up a part of the budget. Another client must be served meanwhile and afterwards, and the
 * server must not grow too much. Returns the problems.
 */
export async function exhaust(
  part: Part,
  server: { readonly pid: number; readonly port: number; readonly freshMib: number },
  client: Client,
): Promise<readonly string[]> {
  const problems: string[] = [];
  let peakMib = memoryOf(server.pid).rssMib;
  const timer = setInterval(() => {
    peakMib = Math.max(peakMib, memoryOf(server.pid).rssMib);
  }, 50);
  const isServed = async (when: string): Promise<void> => {
    try {
      await client.kv.put("budget/probe", when, { timeoutMs: 20_000 });
      const found = await client.kv.range("budget/probe", { timeoutMs: 20_000 });
      if (found.kvs.length !== 1) problems.push(`${when}: a wrong answer`);
    } catch (error) {
      problems.push(`${when}: ${String(error)}`);
    }
  };
  const attackers = await part.attack(server.port);
  await settled(server.pid);
  await isServed("while it is used up");
  const refusals = attackers.reduce((sum, { seen, isClosed }) => {
    return sum + seen.trailersOnly + seen.resets + seen.goaways + (isClosed ? 1 : 0);
  }, 0);
  for (const peer of attackers) peer.close();
  await settled(server.pid);
  await isServed("afterwards");
  clearInterval(timer);
  peakMib = Math.max(peakMib, memoryOf(server.pid).rssMib);
  // Compared with the fresh server, so that memory a part does not release counts for the next one,
  // too.
  const growthMib = peakMib - server.freshMib;
  if (growthMib > GROWTH_MAX_MIB) {
    problems.push(`grew by ${growthMib.toFixed(0)} MiB, more than ${GROWTH_MAX_MIB}`);
  }
  if (part.refuses && refusals === 0) problems.push("nothing was refused");
  const shown = `${refusals} refused, +${growthMib.toFixed(0)} MiB`;
  process.stdout.write(`  ${part.name}: ${shown}${problems.map((each) => `; ${each}`).join("")}\n`);
  return problems;
}

/** Heap limit of the server in MiB. Without its limits, any of the parts would need more. */
export const BUDGET_HEAP_MIB = 512;
