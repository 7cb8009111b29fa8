import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import { test, type TestContext } from "node:test";
import { MetricsRegistry } from "../../../base/metrics/registry.ts";
import type { StepOutcome } from "../../sched/scheduler.ts";
import { VirtualClock } from "../../../sim/world/clock.ts";
import type { Disk } from "../../disk.ts";
import type { Logger } from "../../logger.ts";
import type { ByteSocket, Listener } from "../../network.ts";
import { withResources } from "../../sched/resources.ts";
import { nodePlatform } from "../platform.ts";
import { attach } from "../testing/tls-rig.ts";
import { CHECK_MS, HUNG_CHECKS, IoThreads, SLOW_CHECKS } from "./io-threads.ts";
import { RingReader, RingWriter } from "./ring.ts";

function start(t: TestContext, count: number) {
  const clock = new VirtualClock(0);
  const lines: string[] = [];
  const logger: Logger = {
    enabled: () => true,
    with: () => logger,
    log: (_, text) => void lines.push(text),
  };
  const io = new IoThreads({
    count,
    clock,
    logger,
    onFailure: (error) => void lines.push(error.message),
  });
  t.after(() => io.close());
  /** Runs the watchdog, which meanwhile gets no answer. Returns the new warnings and failures. */
  const check = (times: number): string[] => {
    for (let i = 0; i < times; i++) clock.step(clock.monotonicMs() + CHECK_MS);
    return lines.splice(0);
  };
  return { io, clock, logger, lines, check };
}

test("accepted and dialled connections spread over the threads, and are forgotten", async (t) => {
  const { io, lines } = start(t, 2);
  const metrics = new MetricsRegistry();
  io.registerMetrics(metrics);
  const counts = (): string =>
    metrics
      .expose()
      .match(/(?<=connections\{.*\} )\d+/g)!
      .join();
  const network = io.network("client");
  const sockets: ByteSocket[] = [];
  const greet = (socket: ByteSocket): void => {
    sockets.push(socket);
    socket.write(Buffer.of(1));
  };
  const { address } = (await new Promise<Listener | Error>((resolve) =>
    network.listen({ kind: "tcp", host: "127.0.0.1", port: 0 }, greet, resolve),
  )) as Listener;
  for (let i = 0; i < 4; i++) {
    const socket = await new Promise<ByteSocket>((resolve, reject) =>
      network.connect(address, resolve, reject),
    );
    // The greeting must wait for a handler.
    await io.flush();
    await new Promise((onData) => attach(socket, { onData }));
  }
  const canMove = Object.getOwnPropertySymbols(net.Socket.prototype).some((key) =>
    /transfer/.test(String(key)),
  );
  assert.deepEqual([counts(), lines.length], canMove ? ["4,4", 0] : ["2,6", 1]);
  for (const socket of sockets) socket.destroy();
  while (counts() !== "0,0") await io.flush();
});

test("a stuck thread is logged, and then fails; progress starts the count again", async (t) => {
  const { io, check } = start(t, 1);
  await io.flush();
  t.mock.method(RingReader.prototype, "writerPosition", () => 0);
  const taken = t.mock.method(RingWriter.prototype, "readerPosition", () => 0);
  check(HUNG_CHECKS);
  taken.mock.mockImplementation(() => 1);
  assert.deepEqual(check(SLOW_CHECKS), []);
  assert.deepEqual(check(1), ["an I/O thread does not answer"]);
  assert.deepEqual(check(HUNG_CHECKS - SLOW_CHECKS - 1), []);
  assert.deepEqual(check(1), ["the I/O thread io-0 has not answered for 15 s"]);
});

for (const work of ["takes", "writes"]) {
  test(`a thread that ${work} records is not hung, although no answer arrives`, async (t) => {
    const { io, check } = start(t, 1);
    await io.flush();
    let records = 0;
    t.mock.method(RingWriter.prototype, "readerPosition", () => (work === "takes" ? ++records : 0));
    t.mock.method(RingReader.prototype, "writerPosition", () => (work === "takes" ? 0 : ++records));
    assert.deepEqual(check(2 * HUNG_CHECKS), []);
  });
}

test("an idle thread makes progress by answering the watchdog's pings", async (t) => {
  const { io, check } = start(t, 1);
  for (let round = 0; round <= HUNG_CHECKS; round++) {
    assert.deepEqual(check(1), []);
    await io.flush();
  }
});

test("an exception in a thread is reported once, with its stack", async (t) => {
  const { io, lines } = start(t, 1);
  io.links[0]!.send({ type: "useFiles", endpoint: 404, files: {} });
  await new Promise((resolve) => io.links[0]!.worker.on("exit", resolve));
  assert.equal(lines.length, 1);
  assert.match(lines[0]!, /^the I\/O thread io-0 failed: TypeError.*worker\.ts/s);
});

test("a thread that ends is a failure, unless the threads were closed", async (t) => {
  const ended = start(t, 1);
  const closed = start(t, 1);
  const { worker } = ended.io.links[0]!;
  await Promise.all([once(worker, "exit"), worker.terminate(), closed.io.close()]);
  assert.deepEqual(ended.lines, ["the I/O thread io-0 has ended"]);
  assert.deepEqual(closed.lines, []);
});

test("the scheduler of a process waits for a single thread that takes no output", async (t) => {
  const { io, clock, logger } = start(t, 2);
  await io.close();
  const { scheduler } = withResources({ ...nodePlatform(logger, {} as Disk, io), clock });
  const runsAtOnce = (): boolean => {
    let hasRun = false;
    const step = (): StepOutcome => {
      hasRun = true;
      return "done";
    };
    scheduler.add({ step }, "watch");
    clock.runFor(0);
    return hasRun;
  };
  assert.equal(runsAtOnce(), true);
  const event = new Uint8Array(50_000);
  for (let id = 0; id < 100; id++) io.links[1]!.addSocket({ id, remoteAddress: "@" }).write(event);
  assert.equal(runsAtOnce(), false);
});
