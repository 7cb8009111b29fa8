import assert from "node:assert/strict";
import { test } from "node:test";
import { Message, MessageType } from "../../raft/message.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { VirtualSwitch } from "../../sim/world/network.ts";
import { PeerUrls } from "./peer-urls.ts";
import { Pipeline } from "./pipeline.ts";

function answer(index: number, fields: Partial<Message> = {}): Message {
  return Object.assign(new Message(MessageType.appResp, 2n), { term: 1, index }, fields);
}

/** Posts `messages` while an acknowledgement is in flight, and returns those that then wait. */
function waitingAfter(messages: readonly Message[]): Message[] {
  const clock = new VirtualClock();
  const pipeline = new Pipeline({
    clock,
    network: new VirtualSwitch({ clock, seed: 1 }).host("a"),
    identity: { memberId: 1n, clusterId: 9n, serverVersion: "3.7.0", peerUrls: [] },
    urls: new PeerUrls(["http://b:2380"]),
    onBytes: () => {},
    onResult: () => {},
    onRemoved: () => {},
  });
  for (const message of [answer(0), ...messages]) assert.ok(pipeline.post(message));
  return pipeline.takeWaiting();
}

test("a read waits behind one acknowledgement, however many appends are answered", () => {
  const read = new Message(MessageType.readIndex, 2n);
  const answers = Array.from({ length: 200 }, (_, index) => answer(index));
  assert.deepEqual(waitingAfter([...answers, read, answer(200)]), [answer(200), read]);
});

test("an answer replaces no message that says something else", () => {
  const pairs = [
    [answer(5), answer(4)],
    [answer(5), answer(6, { term: 2 })],
    [answer(5), answer(6, { reject: true })],
    [answer(5, { reject: true }), answer(6)],
    [answer(5, { type: MessageType.prop }), answer(6)],
  ];
  for (const pair of pairs) assert.deepEqual(waitingAfter(pair), pair);
});
