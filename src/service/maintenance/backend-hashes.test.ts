import { DiskReads } from "../../platform/disk-reads.ts";
import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32cUpdate } from "../../base/crc32c.ts";
import { newSpan } from "../../base/span.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { createResponseHeader, decodeHashResponse } from "../../proto/gen/etcdserverpb.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import type { ReplySink } from "../../rpc/rpc.ts";
import { BackendHashes } from "./backend-hashes.ts";
import { HASHES_MAX } from "./call-queue.ts";

const EMPTY = new Uint8Array(0);

test("Hash covers all buckets in order, except keys that depend on commit timing", () => {
  const clock = new VirtualClock();
  const backend = openMemoryBackend();
  const put = (bucket: "meta" | "lease" | "members", key: string, value: string): void =>
    backend.put(bucket, Buffer.from(key), Buffer.from(value));
  put("meta", "consistent_index", "12345678");
  put("meta", "term", "1");
  put("meta", "storageVersion", "3.7.0");
  put("meta", "confState", "{}");
  put("lease", "term", "kept: it is another bucket");
  put("members", "a", "b");
  const out = newSpan();
  for (const [main, isTombstone] of [
    [2, false],
    [3, true],
  ] as const) {
    backend.appendChange({ main, sub: 1, isTombstone }, 3, out);
    out.bytes.fill(main, out.start, out.end);
  }
  const key = (main: number): string => `0000000000000${main.toString(16).padStart(3, "0")}`;
  const wanted = [
    ...["alarm", "auth", "authRoles", "authUsers", "cluster"].map((name) => Buffer.from(name)),
    Buffer.from("key"),
    Buffer.from(`${key(2)}5f${"1".padStart(16, "0")}020202`, "hex"),
    Buffer.from(`${key(3)}5f${"1".padStart(16, "0")}74030303`, "hex"),
    Buffer.from("leasetermkept: it is another bucket"),
    Buffer.from("membersabmembers_removedmetaconfState{}"),
  ];
  const bytes = Buffer.concat(wanted);
  let found: number | null = null;
  let asked = 0;
  const hashes = new BackendHashes({
    reads: new DiskReads(),
    // No root can be opened while an entry is being applied.
    openRoot: () => ((asked += 1) < 3 ? null : backend.openRoot()),
    scheduler: new Scheduler(clock),
    sink: {
      reply: (_callId: number, reply: Uint8Array, start: number, end: number) => {
        found = decodeHashResponse(reply, start, end).hash;
      },
    } as unknown as ReplySink,
    header: createResponseHeader,
  });
  hashes.request(1, EMPTY, 0, 0);
  clock.runFor(10);
  assert.equal(found, crc32cUpdate(0, bytes, 0, bytes.length));
  // A cancelled call gets no reply.
  found = null;
  hashes.request(2, EMPTY, 0, 0);
  hashes.cancel(2);
  clock.runFor(10);
  assert.equal(found, null);
});

test("only a few hashes are computed concurrently", () => {
  const clock = new VirtualClock();
  const backend = openMemoryBackend();
  // More than one step's work.
  for (let i = 0; i < 2000; i += 1) backend.put("lease", Buffer.from(`${i}`), EMPTY);
  const answered: number[] = [];
  let open = 0;
  let most = 0;
  const hashes = new BackendHashes({
    reads: new DiskReads(),
    openRoot: () => {
      const root = backend.openRoot();
      open += 1;
      most = Math.max(most, open);
      const close = root.close.bind(root);
      root.close = () => {
        open -= 1;
        close();
      };
      return root;
    },
    scheduler: new Scheduler(clock),
    sink: { reply: (callId: number) => answered.push(callId) } as unknown as ReplySink,
    header: createResponseHeader,
  });
  for (let callId = 1; callId <= 100; callId += 1) hashes.request(callId, EMPTY, 0, 0);
  // One that is in flight, and one that waits.
  hashes.cancel(1);
  hashes.cancel(50);
  clock.runFor(10);
  const expected = Array.from({ length: 100 }, (_, i) => i + 1);
  const isThere = (callId: number): boolean => callId !== 1 && callId !== 50;
  assert.deepEqual(answered, expected.filter(isThere));
  assert.ok(most <= HASHES_MAX, `${most} at a time`);
  assert.equal(open, 0);
});
