// Watchers beside writers at full speed. The watch service and the gRPC front end share an event
// loop, in which time passes only for the costs below.
import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../../src/base/span.ts";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import { grpcLimits } from "../../../src/edge/grpc/limits.ts";
import { GrpcServer } from "../../../src/edge/grpc/server.ts";
import { grpcBlock, grpcMessage } from "../../../src/edge/testing/raw-client.ts";
import { SILENT_LOGGER } from "../../../src/edge/testing/rig.ts";
import { PATHS } from "../../../src/edge/testing/stub-service.ts";
import { MemorySocket } from "../../../src/platform/memory-socket.ts";
import { NodeGzip } from "../../../src/platform/node/gzip.ts";
import { MemoryBudget } from "../../../src/platform/sched/memory-budget.ts";
import { Scheduler } from "../../../src/platform/sched/scheduler.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { Dispatcher } from "../../../src/rpc/dispatcher.ts";
import { HeaderWriter } from "../../../src/service/header.ts";
import { ReplyBuffers } from "../../../src/service/reply-buffers.ts";
import { OPEN_ACCESS } from "../../../src/service/testing/open-access.ts";
import { WatchService } from "../../../src/service/watch/watch-service.ts";
import { BusyClock } from "../../../src/sim/world/busy-clock.ts";
import { SeededRandom } from "../../../src/sim/world/random.ts";
import { openStore } from "../../../src/state/mvcc/store/kv-store.ts";
import { WatchHub } from "../../../src/state/mvcc/watch/hub.ts";
import { openMemoryBackend } from "../../../src/storage/testing/memory/memory-backend.ts";
import { Setting } from "../../../src/wire/h2/frames.ts";
import * as frames from "../../../src/wire/h2/testing/raw-frames.ts";

const WRITERS = 20;
/** In one round each writer makes a put, and waits this many event-loop iterations for it. */
const ITERATIONS_PER_ROUND = 3;
/** The costs in ms for each MB: of a put, of reading an event's values, and of socket output. */
const MS_PER_MB = { put: 15, read: 2, send: 1 };

class PaceRig {
  readonly clock = new BusyClock(0.001);
  readonly readers: Reader[];
  readonly #store = openStore({ backend: openMemoryBackend(), hashSeed: 7 });
  readonly #watch: WatchService;
  readonly #value: Uint8Array;
  #rounds = 0;

  constructor(watchers: number, valueBytes: number, windowBytes: number) {
    const { clock } = this;
    const store = this.#store;
    const scheduler = new Scheduler(clock);
    const memory = new MemoryBudget();
    const dispatcher = new Dispatcher({ clock, memory });
    this.#value = new Uint8Array(valueBytes);
    this.#watch = new WatchService({
      newHub: (options) => new WatchHub(options),
      access: OPEN_ACCESS,
      calls: dispatcher.calls,
      clock,
      store,
      scheduler,
      sink: dispatcher.sink,
      maxRequestBytes: 1_000_000,
      progressIntervalMs: 600_000,
      memory: memory.account("watchers"),
      buffers: new ReplyBuffers(scheduler, memory, store.reads),
      random: new SeededRandom(1),
      header: new HeaderWriter({ clusterId: 1n, memberId: 2n, term: () => 2 }),
    });
    dispatcher.attach({ handlers: dispatcher.methods.map(() => this.#watch) });
    const readPrev = store.readKeyValue.bind(store);
    // The file's backend holds a value while it is sent, so reading it again costs nothing.
    const lastRead = new WeakMap<object, string>();
    store.readKeyValue = (state, into) => {
      const version = Object.values(state).join();
      const isHeld = lastRead.get(into) === version;
      lastRead.set(into, version);
      if (!isHeld) clock.spentMs += (2 * valueBytes * MS_PER_MB.read) / 1e6;
      return readPrev(state, into);
    };
    const gzip = new NodeGzip();
    const limits = grpcLimits({});
    const logger = SILENT_LOGGER;
    const server = new GrpcServer({ scheduler, memory, clock, dispatcher, gzip, logger, limits });
    this.#write();
    this.readers = Array.from({ length: watchers }, () => new Reader(clock, server, windowBytes));
  }

  /** The events that the slowest reader lacks. Each has a value and a previous value. */
  get lag(): number {
    const leastBytes = Math.min(...this.readers.map(({ receivedBytes }) => receivedBytes));
    return Math.round(this.#rounds * WRITERS - leastBytes / (2 * this.#value.length));
  }

  /** Runs rounds in which only `reading` read. Returns the time that the writers have lost. */
  run(rounds: number, reading = this.readers): number {
    let lostMs = 0;
    for (let round = 0; round < rounds; round++) {
      this.#rounds += 1;
      this.#write();
      const startMs = this.clock.spentMs;
      for (let iteration = 0; iteration < ITERATIONS_PER_ROUND; iteration++) {
        for (const reader of reading) reader.read();
        this.clock.runIteration();
      }
      lostMs += this.clock.spentMs - startMs;
    }
    return lostMs;
  }

  #write(): void {
    for (let writer = 0; writer < WRITERS; writer++) {
      this.#store.begin();
      this.#store.put(newSpan(utf8(`k${writer}`)), newSpan(this.#value), 0n);
      this.#store.end();
      this.#watch.published();
      this.clock.spentMs += (this.#value.length * MS_PER_MB.put) / 1e6;
    }
  }
}

/** A connection with one watcher that asks for prev_kv. Only flow control limits its output. */
class Reader {
  receivedBytes = 0;
  #creditedBytes = 0;
  readonly #send: (...pieces: Uint8Array[]) => void;

  constructor(clock: BusyClock, server: GrpcServer, windowBytes: number) {
    const socket = new MemorySocket(clock, "client:1");
    socket.write = ({ length }) => {
      this.receivedBytes += length;
      clock.spentMs += (length * MS_PER_MB.send) / 1e6;
      return true;
    };
    const handler = server.accept(socket)!;
    this.#send = (...pieces) => handler.onData(Buffer.concat(pieces));
    const range = { key: utf8("k"), rangeEnd: utf8("l") };
    const value = { ...pb.createWatchCreateRequest(), ...range, prevKv: true };
    const create = pb.encodeWatchRequestToBytes({ requestUnion: { case: "createRequest", value } });
    this.#send(
      frames.PREFACE,
      frames.settings([Setting.initialWindowSize, windowBytes]),
      frames.windowUpdate(0, 2 ** 30),
      frames.headers(1, grpcBlock(PATHS.watch), false),
      frames.data(1, grpcMessage(create), false),
    );
  }

  read(): void {
    const bytes = this.receivedBytes - this.#creditedBytes;
    this.#creditedBytes += bytes;
    if (bytes > 0) this.#send(frames.windowUpdate(1, bytes));
  }
}

for (const { watchers, valueBytes, windowKiB } of [
  { watchers: 10, valueBytes: 10_000, windowKiB: 320 },
  { watchers: 10, valueBytes: 30_000, windowKiB: 2048 },
  { watchers: 2, valueBytes: 50_000, windowKiB: 4096 },
]) {
  test(`${watchers} watchers keep up with puts of ${valueBytes} bytes, also after a pause`, () => {
    const rig = new PaceRig(watchers, valueBytes, windowKiB * 1024);
    rig.run(8);
    assert.ok(rig.lag <= WRITERS, `${rig.lag} events behind`);
    // The clients stop one after the other, so their watchers need different revisions.
    for (let round = 1; round <= 8; round++) rig.run(1, rig.readers.slice(round));
    assert.ok(rig.lag > 4 * WRITERS, "the pause has left a backlog");
    rig.run(32);
    assert.ok(rig.lag <= WRITERS, `${rig.lag} events behind after the pause`);
  });

  test(`watchers that do not read take no time from puts of ${valueBytes} bytes`, () => {
    const rig = new PaceRig(watchers, valueBytes, 64 * 1024);
    // Their backlogs fill up first.
    rig.run(16, []);
    assert.equal(rig.run(5, []), 0);
  });
}
