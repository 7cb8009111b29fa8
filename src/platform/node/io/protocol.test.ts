import assert from "node:assert/strict";
import { test } from "node:test";
import { ThreadOutbox } from "./outbox.ts";
import { type Command, messageReceiver, sendMessage } from "./protocol.ts";
import { ringMemory, RingReader, RingWriter } from "./ring.ts";

test("a message that is larger than the ring arrives whole, and before the next", () => {
  const memory = ringMemory(2 ** 18);
  const outbox = new ThreadOutbox(new RingWriter(memory), () => {});
  const reader = new RingReader(memory);
  const sent: Command[] = [
    { type: "useFiles", endpoint: 1, files: { crl: "€".repeat(300_000) } },
    { type: "ping", ping: 2 },
  ];
  const received: Command[] = [];
  const receive = messageReceiver((command: Command) => void received.push(command));
  for (const command of sent) sendMessage(outbox, command);
  while (reader.read(receive)) outbox.retry();
  assert.deepEqual(received, sent);
});
