import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../base/testing/fast-check.ts";
import { sized } from "../../base/testing/tier.ts";
import { GrpcCall } from "./call.ts";
import { StreamIndex } from "./stream-index.ts";

test("stream index: like a map, whatever lives how long", async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.nat({ max: 60 }), { minLength: 1, maxLength: 400, size: "max" }),
      (picks) => {
        const index = new StreamIndex();
        const twin = new Map<number, GrpcCall>();
        let nextId = 1;
        for (const pick of picks) {
          if (pick < 30) {
            const call = new GrpcCall();
            // Ids only rise, with gaps of any size.
            nextId += 2 * (pick < 3 ? 1 + pick * 500 : 1);
            call.streamId = nextId;
            index.add(call);
            twin.set(nextId, call);
          } else if (twin.size > 0) {
            const keys = [...twin.keys()];
            const id = keys[(pick - 30) % keys.length] ?? 0;
            index.remove(twin.get(id)!);
            twin.delete(id);
          }
          assert.equal(index.size, twin.size);
        }
        for (let id = 1; id <= nextId + 2; id += 2) {
          assert.equal(index.get(id), twin.get(id) ?? null);
        }
        assert.deepEqual(new Set(index.all()), new Set(twin.values()));
      },
    ),
    { numRuns: sized({ quick: 40, full: 200 }) },
  );
});
