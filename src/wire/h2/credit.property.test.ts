/**
 * Flow-control credit is returned once for each byte, however its stream ends. Credit that is
 * returned twice lets a peer send more than the window allows (CVE-2026-78663 in Go).
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../base/testing/fast-check.ts";
import { Flag, FrameType, INITIAL_WINDOW_BYTES, readUint31 } from "./frames.ts";
import {
  headers,
  join,
  PREFACE,
  rawFrame,
  requestBlock,
  rstStream,
  settings,
} from "./testing/raw-frames.ts";
import { newRig } from "./testing/recorder.ts";
import { ErrorCode } from "./types.ts";

const CONNECTION_ID = 0;
const STREAM_IDS = [1, 3, 5];
const PADDING_BYTES = 255;
const WINDOWS = { connectionWindowBytes: INITIAL_WINDOW_BYTES, streamWindowBytes: 20_000 };
const DATA_FLAGS = { data: 0, padded: Flag.padded, last: Flag.endStream };

const STEP = fc.record({
  kind: fc.oneof(
    fc.constantFrom("data", "padded"),
    fc.constantFrom("last", "consume", "pause", "resume", "peer resets", "owner resets"),
  ),
  id: fc.constantFrom(...STREAM_IDS),
  bytes: fc.integer({ min: PADDING_BYTES + 1, max: 16_384 }),
});

test("credit never exceeds the bytes that arrived, and the connection loses none", async () => {
  const property = fc.property(fc.array(STEP, { minLength: 40 }), (steps) => {
    const rig = newRig("server", { ...WINDOWS, autoCredit: false });
    const { connection } = rig;
    const opening = STREAM_IDS.map((id) => headers(id, requestBlock(), false));
    connection.receive(join([PREFACE, settings(), ...opening]));
    const owedBytes = new Map([CONNECTION_ID, ...STREAM_IDS].map((id) => [id, 0]));
    const owe = (id: number, bytes: number) => owedBytes.set(id, owedBytes.get(id)! + bytes);
    for (const { kind, id, bytes } of steps) {
      if (kind === "consume") connection.consume(id, bytes);
      else if (kind === "pause") connection.setAutoCredit(id, false);
      else if (kind === "resume") connection.setAutoCredit(id, true);
      else if (kind === "peer resets") connection.receive(rstStream(id, ErrorCode.cancel));
      else if (kind === "owner resets") connection.sendReset(id, ErrorCode.cancel);
      else {
        const payload = new Uint8Array(bytes);
        payload[0] = PADDING_BYTES;
        connection.receive(rawFrame(FrameType.data, DATA_FLAGS[kind], id, payload));
        owe(CONNECTION_ID, bytes);
        owe(id, bytes);
      }
      for (const { type, streamId, payload } of rig.frames()) {
        assert.notEqual(type, FrameType.goaway);
        if (type === FrameType.windowUpdate) owe(streamId, -readUint31(payload, 0));
      }
      for (const [each, owed] of owedBytes) assert.ok(owed >= 0, `too much credit for ${each}`);
      assert.ok(owedBytes.get(CONNECTION_ID)! < INITIAL_WINDOW_BYTES / 2, "credit is lost");
    }
  });
  await fc.assert(property);
});
