import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter } from "../../../base/byte-writer.ts";
import { Prng } from "../../../base/prng.ts";
import { inOneGo } from "../../../base/sliced.ts";
import { newSpan } from "../../../base/span.ts";
import * as pb from "../../../proto/gen/etcdserverpb.ts";
import { RangeReader } from "../../../state/kv/range/range-reader.ts";
import { openStore } from "../../../state/mvcc/store/kv-store.ts";
import type { KvStore } from "../../../state/mvcc/store/store.ts";
import { openMemoryBackend } from "../../../storage/testing/memory/memory-backend.ts";
import { firstGroupRange, mergeRanges, groupRange, shortGroups } from "./range-merge.ts";

const SEED = Number(process.env["SEED"] ?? 1);

function read(store: KvStore, request: pb.RangeRequest): pb.RangeResponse {
  const out = new ByteWriter();
  new RangeReader(store).write(request, store.currentRevision, out);
  return pb.decodeRangeResponse(out.bytes, 0, out.length);
}

test(`merged ranges of three groups equal those of one store (SEED=${SEED})`, () => {
  const prng = new Prng(SEED);
  const [whole, ...groups] = [0, 1, 2, 3].map((hashSeed) =>
    openStore({ backend: openMemoryBackend(), hashSeed }),
  );
  for (let revision = 2; revision < 200; revision += 1) {
    const key = 1 + prng.below(100);
    const value = prng.below(4);
    const lease = BigInt(prng.below(2));
    for (const store of [whole!, groups[key < 50 ? 0 : key % 3]!]) {
      store.advanceTo(revision - 1);
      store.begin();
      store.put(newSpan(Uint8Array.of(key)), newSpan(Uint8Array.of(value)), lease);
      store.end();
    }
  }
  for (let round = 0; round < 300; round += 1) {
    const request = {
      ...pb.createRangeRequest(),
      key: Uint8Array.of(1 + prng.below(8)),
      rangeEnd: Uint8Array.of(prng.below(110)),
      limit: prng.below(prng.chance(0.5) ? 8 : 80) - 1,
      sortOrder: prng.below(3),
      sortTarget: prng.below(5),
      keysOnly: prng.chance(0.3),
      countOnly: prng.chance(0.1),
      minModRevision: prng.chance(0.2) ? prng.below(200) : 0,
    };
    const first = firstGroupRange(request, groups.length);
    const parts = new Map(groups.map((store, group) => [group, read(store, first)]));
    for (const group of inOneGo(shortGroups(request, parts))) {
      parts.set(group, read(groups[group]!, groupRange(request)));
    }
    const merged = inOneGo(mergeRanges(request, [...parts.values()]));
    assert.deepEqual(merged, read(whole!, request), JSON.stringify(request));
  }
});
