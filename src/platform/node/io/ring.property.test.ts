import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../../base/testing/fast-check.ts";
import { ringMemory, RingReader, RingWriter } from "./ring.ts";

test("records come out as they went in, and a refused writer learns of the space", async () => {
  const record = fc.tuple(fc.nat(9), fc.integer(), fc.integer(), fc.nat(240));
  const steps = fc.array(fc.option(record, { freq: 4 }), { size: "medium" });
  await fc.assert(
    fc.property(steps, (all) => {
      const memory = ringMemory(512);
      const writer = new RingWriter(memory);
      const reader = new RingReader(memory);
      const model: unknown[] = [];
      let wasRefused = false;
      for (const step of [...all, null]) {
        if (step === null) {
          const read: unknown[] = [];
          const isWanted = reader.read((each) => {
            read.push([each.kind, each.id, each.amount, each.copyTo(new Uint8Array(each.length))]);
          });
          assert.deepEqual(read, model.splice(0));
          assert.equal(isWanted, wasRefused);
          wasRefused = false;
          continue;
        }
        const [kind, id, amount, length] = step;
        const payload = new Uint8Array(length).map((_, at) => id + at);
        if (writer.write(kind, id, amount, payload)) model.push([kind, id, amount, payload]);
        else wasRefused = true;
        assert.ok(model.length > 0, "an empty ring takes any record");
      }
    }),
  );
});

test("a ring holds exactly its size, also when its counters wrap around", () => {
  const memory = ringMemory(2 ** 20);
  const writer = new RingWriter(memory);
  const reader = new RingReader(memory);
  const half = new Uint8Array(2 ** 19 - 16);
  for (let round = 0; round < 2 ** 12 + 2; round++) {
    assert.ok(writer.write(0, 1, 0, half) && writer.write(0, 2, 0, half) && !writer.write(0, 4, 0));
    let sum = 0;
    reader.read(({ id }) => void (sum += id));
    assert.equal(sum, 3);
  }
});

test("a read leaves the records that are written meanwhile to the next one", () => {
  const memory = ringMemory(64);
  const writer = new RingWriter(memory);
  let count = 0;
  writer.write(0, 0, 0);
  new RingReader(memory).read(() => {
    if (++count < 9) writer.write(0, 0, 0);
  });
  assert.equal(count, 1);
});
