import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { FrameType, Setting } from "./frames.ts";
import { encodeConstantBlock } from "./hpack/encoder.ts";
import {
  headers,
  join,
  parseFrames,
  PREFACE,
  requestBlock,
  settings,
  windowUpdate,
} from "./testing/raw-frames.ts";
import { newRig, type Rig, takeAll } from "./testing/recorder.ts";
import { type BodySource, ErrorCode } from "./types.ts";

const answer = encodeConstantBlock([[":status", "200"]]);
const trailer = encodeConstantBlock([["grpc-status", "0"]]);
const nothing = new Uint8Array(0);
/** How many sources without data one `takeOutput` asks. */
const askedMax = 4;

function serverWith(streams: number, window = 1 << 20): Rig {
  const rig = newRig("server");
  const pieces = [PREFACE, settings([Setting.initialWindowSize, window]), windowUpdate(0, 1 << 20)];
  for (let i = 0; i < streams; i++) pieces.push(headers(2 * i + 1, requestBlock(), true));
  rig.connection.receive(join(pieces));
  rig.frames();
  return rig;
}

/** Returns the bytes that the test has allowed, and nothing otherwise. */
class Hesitant implements BodySource {
  /** Bytes that it may return. */
  have = 0;
  asked = 0;
  released = 0;

  read(into: Uint8Array, at: number, maxBytes: number): number {
    this.asked++;
    const count = Math.min(this.have, maxBytes);
    into.fill(7, at, at + count);
    this.have -= count;
    return count;
  }
  release(): void {
    this.released++;
  }
}

function send(rig: Rig, streamId: number, totalBytes: number): Hesitant {
  const source = new Hesitant();
  rig.connection.sendHeaders(streamId, answer, false);
  const parts = { prefix: nothing, totalBytes, source, trailerBlock: trailer };
  rig.connection.sendSource(streamId, parts);
  return source;
}

describe("sources that have nothing yet", () => {
  test("are asked once for each taking of output, and go on where they were", () => {
    const rig = serverWith(1);
    const { connection } = rig;
    const source = send(rig, 1, 1000);
    rig.frames();
    assert.equal(source.asked, 2, "once for the headers' output, once for the null behind it");
    for (let i = 3; i < 10; i++) {
      assert.equal(connection.hasOutput(), true);
      assert.equal(connection.takeOutput(), null);
      assert.equal(source.asked, i);
    }
    source.have = 300;
    assert.equal(connection.takeOutput()?.length, 9 + 300);
    assert.equal(source.asked, 11, "there was space for more, but no more bytes");
    source.have = 5000;
    const frames = rig.frames();
    assert.deepEqual(
      frames.map(({ type, flags, payload }) => [type, flags, payload.length]),
      [
        [0, 0, 700],
        [1, 5, trailer.length],
      ],
    );
    assert.equal(source.released, 1);
    assert.equal(connection.hasOutput(), false);
    assert.deepEqual(
      rig.recorder.events.filter((event) => event.startsWith("onSource")),
      [],
    );
  });

  test("do not hold up the other streams", () => {
    const rig = serverWith(3);
    const source = send(rig, 1, 1000);
    const body = new Uint8Array(100_000);
    rig.connection.sendData(3, body, 0, body.length, false);
    const bytes = parseFrames(takeAll(rig.connection))
      .filter((frame) => frame.type === 0)
      .reduce((sum, { payload }) => sum + payload.length, 0);
    assert.equal(bytes, 100_000);
    // A message of this size waits while another stream is ready, but not for a source without
    // data.
    rig.connection.sendData(5, body, 0, 10_000, true);
    assert.ok(rig.connection.takeOutput()!.length > 10_000);
    assert.ok(source.asked < 10);
  });

  test("are polled although others never run dry", () => {
    const rig = serverWith(20);
    const source = send(rig, 1, 10);
    const always = Array.from({ length: 19 }, (_, i) => send(rig, 2 * i + 3, 1e6));
    for (const other of always) other.have = 1e6;
    for (let i = 0; i < 10; i++) rig.connection.takeOutput();
    assert.ok(source.asked >= 2, `asked ${source.asked} times`);
    source.have = 10;
    let taken = 0;
    while (source.released === 0 && taken < 10) {
      rig.connection.takeOutput();
      taken++;
    }
    assert.ok(taken < 10);
  });

  test("a few of many are asked at a time, all round robin", () => {
    const rig = serverWith(102);
    const sources = Array.from({ length: 100 }, (_, i) => send(rig, 2 * i + 1, 1000));
    const asked = (): number => sources.reduce((sum, source) => sum + source.asked, 0);
    for (let i = 0; i < 75; i++) {
      const before = asked();
      rig.connection.takeOutput();
      assert.ok(asked() - before <= askedMax);
    }
    assert.deepEqual(
      sources.map((source) => source.asked),
      new Array(100).fill(3),
    );
    const ready = send(rig, 201, 50_000);
    ready.have = 50_000;
    for (let i = 0; i < 200 && ready.released === 0; i++) rig.connection.takeOutput();
    assert.equal(ready.released, 1);
    for (const source of sources) source.have = 1000;
    takeAll(rig.connection);
    assert.equal(rig.connection.liveStreams(), 1);
  });

  test("are not asked without window, and wait for it as others do", () => {
    const rig = serverWith(1, 100);
    const source = send(rig, 1, 1000);
    source.have = 100;
    rig.frames();
    const { asked } = source;
    assert.equal(rig.connection.hasOutput(), false);
    rig.connection.receive(windowUpdate(1, 50));
    rig.frames();
    assert.equal(source.asked, asked + 1);
    // Window that arrives while the stream is paused must not put it into a second list.
    rig.connection.receive(windowUpdate(1, 5000));
    source.have = 900;
    rig.frames();
    assert.equal(source.released, 1);
    assert.equal(rig.connection.hasOutput(), false);
    assert.equal(rig.connection.liveStreams(), 0);
  });

  test("are released by a reset, and nothing is left to ask", () => {
    const rig = serverWith(2);
    const source = send(rig, 1, 1000);
    const lost = send(rig, 3, 1000);
    rig.frames();
    rig.connection.sendReset(1, ErrorCode.cancel);
    rig.frames();
    assert.equal(source.released, 1);
    assert.equal(rig.connection.hasOutput(), true);
    rig.connection.lost();
    assert.equal(lost.released, 1);
  });
});

describe("output that is taken with time to spare", () => {
  const KIB = 1024;

  /** A connection with a body of a MiB to send, on a clock that each frame moves by 1 ms. */
  function sending(window = 1 << 20): Rig["connection"] {
    let source: Hesitant | null = null;
    const rig = newRig("server", { nowMs: () => source?.asked ?? 0 });
    const opening = [PREFACE, settings([Setting.initialWindowSize, window])];
    const request = [windowUpdate(0, 1 << 20), headers(1, requestBlock(), true)];
    rig.connection.receive(join([...opening, ...request]));
    rig.frames();
    source = send(rig, 1, 1 << 20);
    source.have = 1 << 20;
    return rig.connection;
  }

  function bodyKib(output: Uint8Array | null): number {
    const frames = parseFrames(output!).filter(({ type }) => type === FrameType.data);
    for (const { payload } of frames) assert.ok(payload.every((byte) => byte === 7));
    return frames.reduce((sum, { payload }) => sum + payload.length, 0) / KIB;
  }

  test("has as many frames as there is time for, and at least one", () => {
    assert.equal(bodyKib(sending().takeOutput()), 64);
    assert.equal(bodyKib(sending().takeOutput(2)), 32);
    assert.equal(bodyKib(sending().takeOutput(7)), 112);
    const late = sending();
    late.takeOutput();
    assert.equal(bodyKib(late.takeOutput(1)), 16);
  });

  test("has four slices at most, and leaves alone what was taken before", () => {
    const connection = sending();
    const outputs = [1, 2, 3, 4].map(() => connection.takeOutput(Infinity));
    assert.deepEqual(outputs.map(bodyKib), [256, 256, 256, 256]);
  });

  test("keeps to the window, and then takes no larger slab than before", () => {
    assert.equal(bodyKib(sending(100 * KIB).takeOutput(Infinity)), 100);
    const small = sending(20 * KIB).takeOutput(Infinity)!;
    assert.equal(bodyKib(small), 20);
    assert.ok(small.buffer.byteLength <= 64 * KIB);
  });
});

test("the frames of a message skip the queue as far as the window and the output allow", () => {
  for (const [size, window, queued] of [
    [40_000, 1 << 20, 0],
    [40_000, 20_000, 40_001 - 16_384],
    [70_000, 1 << 20, 70_001],
  ]) {
    const { connection } = serverWith(1, window);
    const bytes = Uint8Array.from({ length: size + 1 }, (_, at) => at % 251);
    connection.sendHeaders(1, answer, false);
    connection.sendMessage(1, { prefix: bytes.slice(0, 1), bytes, start: 1, end: size + 1 }, true);
    assert.equal(connection.streamQueuedBytes(1), queued);
    connection.receive(windowUpdate(1, size));
    const frames = parseFrames(takeAll(connection)).filter(({ type }) => type === FrameType.data);
    assert.ok(Buffer.concat(frames.map(({ payload }) => payload)).equals(bytes));
    assert.equal(
      frames.findIndex(({ flags }) => flags !== 0),
      frames.length - 1,
    );
  }
});
