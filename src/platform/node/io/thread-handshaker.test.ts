import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../../sim/world/clock.ts";
import { EOF, TIMED_OUT } from "../tls/failures.ts";
import {
  HANDSHAKE_TIMEOUT_MS,
  type HandshakeContext,
  QUEUE_WAIT_MS_MAX,
} from "../tls/handshake.ts";
import type { HandshakeResult } from "../tls/handshaker.ts";
import { ThreadOutbox } from "./outbox.ts";
import { type Command, Kind, messageReceiver } from "./protocol.ts";
import { ringMemory, RingReader, RingWriter } from "./ring.ts";
import { ThreadHandshaker } from "./thread-handshaker.ts";
import { ThreadSocket } from "./thread-socket.ts";

const ENDPOINT = 7;

/** A handshaker whose thread is played by the test. */
function setUp(pendingMax = 10) {
  const clock = new VirtualClock();
  const memory = ringMemory(4096);
  const reader = new RingReader(memory);
  const outbox = new ThreadOutbox(new RingWriter(memory), () => {});
  const commands: Command[] = [];
  const keep = (command: Command): void => void commands.push(command);
  let version = 0;
  const credentials = { validFiles: () => ({ version: ++version }) };
  const context = {
    clock,
    options: { role: "client", pendingMax: () => pendingMax },
    credentials,
  } as unknown as HandshakeContext;
  const handshaker = new ThreadHandshaker(context, (next) => next(), ENDPOINT, keep);
  let lastId = 0;
  const begin = (side: "accept" | "connect", host = "a", isGone = false) => {
    const socket = new ThreadSocket(outbox, clock, ++lastId, `${host}:${lastId}`);
    const results: HandshakeResult[] = [];
    const done = (result: HandshakeResult): void => void results.push(result);
    if (isGone) socket.destroy();
    if (side === "accept") handshaker.accept(socket, { offersHttp2: true }, done);
    else handshaker.connect(socket, "name", done);
    reader.read((record) => {
      if (record.kind === Kind.message) messageReceiver(keep)(record);
    });
    return { socket, results };
  };
  return { clock, handshaker, commands, begin };
}

function failure(error: string): HandshakeResult {
  return { error, fields: { "remote-addr": "a:1", "server-name": "" } };
}

test("the threads get the files, each change of them, and the side of each live socket", () => {
  const { handshaker, commands, begin } = setUp();
  handshaker.filesChanged();
  begin("accept");
  begin("connect");
  begin("accept", "a", true);
  assert.deepEqual(commands, [
    { type: "openTls", endpoint: ENDPOINT, options: { role: "client" }, files: { version: 1 } },
    { type: "useFiles", endpoint: ENDPOINT, files: { version: 2 } },
    { type: "secure", endpoint: ENDPOINT, id: 1, side: { use: { offersHttp2: true } } },
    { type: "secure", endpoint: ENDPOINT, id: 2, side: { serverName: "name" } },
  ]);
});

for (const side of ["accept", "connect"] as const) {
  const timeoutMs = HANDSHAKE_TIMEOUT_MS + (side === "accept" ? QUEUE_WAIT_MS_MAX : 0);

  test(`${side}: a handshake times out although its thread is silent, and stays failed`, () => {
    const { clock, begin } = setUp();
    const { socket, results } = begin(side);
    clock.runFor(timeoutMs - 1);
    assert.equal(results.length, 0);
    clock.runFor(1);
    socket.onHandshake?.(null);
    assert.deepEqual(results, [failure(TIMED_OUT)]);
    assert.equal(socket.isGone, true);
  });

  test(`${side}: close and the time-out spare established connections`, () => {
    const { clock, handshaker, begin } = setUp();
    const pending = begin(side);
    const established = begin(side);
    established.socket.onHandshake!(null);
    handshaker.close();
    clock.runFor(timeoutMs);
    assert.deepEqual(pending.results, [failure(EOF)]);
    assert.equal(pending.socket.isGone, true);
    assert.deepEqual(established.results, [established.socket]);
    assert.equal(established.socket.isGone, false);
  });

  test(`${side}: a destroyed socket is never established, and a rejection keeps its reason`, () => {
    assert.deepEqual(setUp().begin(side, "a", true).results, [failure(EOF)]);
    for (const report of [null, { error: "revoked", fields: {} }]) {
      const { socket, results } = setUp().begin(side);
      socket.destroy();
      socket.onHandshake!(report);
      assert.deepEqual(results, [report ?? failure(EOF)]);
    }
  });
}

test("only pending incoming handshakes count, and the heaviest host loses its oldest", () => {
  const { begin } = setUp(3);
  begin("accept", "c").socket.onHandshake!(null);
  begin("accept", "d", true);
  begin("connect", "e");
  const all = ["a", "b", "b", "b"].map((host) => begin("accept", host));
  assert.deepEqual(
    all.map(({ socket }) => socket.isGone),
    [false, true, false, false],
  );
});
