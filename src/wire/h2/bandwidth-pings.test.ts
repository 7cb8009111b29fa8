import assert from "node:assert/strict";
import { test } from "node:test";
import { FrameType } from "./frames.ts";
import { headers, join, ping, PREFACE, requestBlock, settings } from "./testing/raw-frames.ts";
import { newRig } from "./testing/recorder.ts";

const PAYLOAD = [2, 4, 16, 16, 9, 14, 7, 7];
const BANDWIDTH_PING = Uint8Array.of(...ping().subarray(0, -PAYLOAD.length), ...PAYLOAD);

function newServer() {
  const rig = newRig("server");
  const { connection } = rig;
  connection.receive(join([PREFACE, settings(), headers(1, requestBlock(), true)]));
  const answers = () =>
    rig.frames().flatMap(({ type, payload }) => (type === FrameType.ping ? [[...payload]] : []));
  const send = (bytes: number) => {
    connection.sendData(1, new Uint8Array(bytes), 0, bytes, false);
    return answers();
  };
  return { connection, answers, send };
}

test("with little output, a bandwidth ping is answered once, at the next tick", () => {
  const { connection, answers, send } = newServer();
  connection.receive(BANDWIDTH_PING);
  assert.deepEqual(send(1000), []);
  connection.tick();
  assert.deepEqual(answers(), [PAYLOAD]);
  connection.tick();
  assert.deepEqual(answers(), []);
});

test("the answer never waits once the client's window could grow", () => {
  const early = newServer();
  early.connection.receive(BANDWIDTH_PING);
  assert.deepEqual(early.send(20_000), []);
  assert.deepEqual(early.send(20_000), [PAYLOAD]);
  early.connection.receive(BANDWIDTH_PING);
  assert.deepEqual(early.answers(), []);

  const late = newServer();
  late.send(40_000);
  late.connection.receive(BANDWIDTH_PING);
  assert.ok(late.connection.hasOutput());
  assert.deepEqual(late.answers(), [PAYLOAD]);
});

test("any other ping is answered at once, after those before it", () => {
  const { connection, answers } = newServer();
  connection.receive(join([BANDWIDTH_PING, BANDWIDTH_PING, ping()]));
  assert.deepEqual(answers(), [PAYLOAD, PAYLOAD, [...ping().subarray(-PAYLOAD.length)]]);
});
