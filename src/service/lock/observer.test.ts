import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../base/span.ts";
import { utf8 } from "../../base/testing/bytes.ts";
import { decodeEvent } from "../../proto/gen/mvccpb.ts";
import { openStore } from "../../state/mvcc/store/kv-store.ts";
import { VIEW_IDLE_MAX_MS } from "../../state/mvcc/store/store.ts";
import { WatchHub } from "../../state/mvcc/watch/hub.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import type { LeaderResponses } from "./leader-responses.ts";
import { Observer } from "./observer.ts";
import type { WaitQueues } from "./wait-queues.ts";

const KEY = utf8("election/1");

/**
 * An observer is behind a large value at revision 3 and a small one at 4. After `steps` steps of
 * the hub, the views expire and revision 3 is compacted. Returns the revisions that were sent.
 */
function observe(steps: number): string {
  const store = openStore({ backend: openMemoryBackend(), hashSeed: 1 });
  const hub = new WatchHub({ store, hashSeed: 1, onWork: () => {} });
  for (const bytes of [1, 200_000, 1]) {
    store.begin();
    store.put(newSpan(KEY), newSpan(new Uint8Array(bytes)), 0n);
    store.end();
  }
  const sent: (number | "lost")[] = [];
  const note = (what: number | "lost"): boolean => sent.push(what) > 0;
  const responses: Partial<LeaderResponses> = {
    sendOldest: (_callId, _key, revision) => note(revision),
    send: (_callId, { modRevision }) => note(modRevision),
    sendField: (_callId, _revision, ...event) => note(decodeEvent(...event).kv!.modRevision),
  };
  const context = {
    store,
    hub,
    queues: { queryOldest: () => null } as unknown as WaitQueues,
    responses: responses as LeaderResponses,
    onLost: (): void => {
      note("lost");
      observer.close();
    },
  };
  const observer = new Observer(context, 1, utf8("election/"), null);
  observer.oldest({ key: KEY, createRevision: 2 }, 2);
  for (let left = steps; left > 0; left -= 1) hub.stepOthers(0);
  const nowMs = VIEW_IDLE_MAX_MS + 1;
  store.expireViews(nowMs);
  store.compact(4);
  while (store.compactStep(100) === "working");
  while (hub.stepLive(nowMs) || hub.stepOthers(nowMs));
  return sent.join();
}

test("an observer gets every value or an error, whenever a compaction overtakes it", () => {
  const outcomes = new Set(Array.from({ length: 12 }, (_, steps) => observe(steps)));
  assert.deepEqual([...outcomes], ["2,lost", "2,3,4"]);
});
