import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeEffectData } from "../../../proto/gen/skeinpb.ts";
import { eventsOf } from "../testing/fake-etcd.ts";
import { KeysDigest } from "./digests.ts";
import { WatchEncoder } from "./encoder.ts";

const EVENTS = [...eventsOf(5, "a=1@7 b=2@8 c=3"), ...eventsOf(6, "a"), ...eventsOf(7, "b c")];
const TTLS = new Map([
  [7n, 1],
  [8n, 0],
]);

/** Encodes the events in messages of `size`. */
function encode(size: number) {
  const encoder = new WatchEncoder(4, new KeysDigest(), 0);
  const messages = Array.from({ length: Math.ceil(EVENTS.length / size) }, (_, at) => {
    const events = EVENTS.slice(at * size, (at + 1) * size);
    return encoder.encode({ events, isFragment: events.at(-1) !== EVENTS.at(-1), bytes: 0 }, TTLS);
  });
  const parts = messages.flatMap(({ effects }) =>
    effects.map(({ data }) => decodeEffectData(data, 0, data.length)),
  );
  const stored = {
    entries: messages.flatMap(({ entries }) => entries),
    changes: parts.flatMap(({ changes }) => changes),
    leases: parts.flatMap(({ leases }) => leases),
  };
  return { messages, stored };
}

test("events become the changes that etcd stores, wherever the fragments end", () => {
  const { stored } = encode(EVENTS.length);
  const ids = stored.changes.map((c) => `${c.revision}.${c.sub}${c.isTombstone ? "t" : ""}`);
  assert.equal(ids.join(" "), "5.0 5.1 5.2 6.0t 7.0t 7.1t");
  assert.equal(Buffer.from(stored.changes[3]!.value).toString(), "\n\x01a");
  assert.deepEqual(stored.leases, [{ lease: 7n, ttl: 1 }]);
  for (const size of [1, 2, 3, 4, 5]) assert.deepEqual(encode(size).stored, stored);
});

test("a revision gets its entry with its last part, and only when no event can follow", () => {
  const texts = encode(2).messages.map(({ entries, effects }) =>
    [...effects.map((e) => `${e.index}/${e.part}`), ...entries.map((e) => e.index)].join(" "),
  );
  assert.deepEqual(texts, ["5/0", "5/1 6/0 5", "6/1 7/0 6 7"]);
});
