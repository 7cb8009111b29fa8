import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../base/testing/fast-check.ts";
import { RoundRobin } from "./round-robin.ts";

test("clients take turns, so do the connections of each, and a connection keeps its order", () => {
  const queue = new RoundRobin<string>();
  const values = ["ax1", "ax2", "ax3", "ay1", "bx1", "bx2"];
  for (const value of values) queue.add([value[0]!, value[1]!], value);
  assert.equal(values.map(() => queue.take()).join(" "), "ax1 bx1 ay1 bx2 ax2 ax3");
});

test("any additions, deletions and takes agree with a list of turns", async () => {
  const names = ["", "a", "b"];
  const kinds = fc.constantFrom("add", "add", "take", "delete");
  const step = fc.tuple(kinds, fc.constantFrom(...names), fc.nat(5));
  await fc.assert(
    fc.property(fc.array(step, { minLength: 40 }), (steps) => {
      const queue = new RoundRobin<number>();
      let turns: { name: string; values: number[] }[] = [];
      const valuesOf = (name: string) => turns.find((turn) => turn.name === name)?.values ?? [];
      for (const [at, [kind, name, age]] of steps.entries()) {
        const values = valuesOf(name);
        if (kind === "add") {
          queue.add([name, "connection"], at);
          if (values.push(at) === 1) turns.push({ name, values });
        } else if (kind === "delete") {
          const place = values.indexOf(at - age);
          assert.equal(queue.delete([name, "another connection"], at - age), false);
          assert.equal(queue.delete([name, "connection"], at - age), place >= 0);
          if (place >= 0) values.splice(place, 1);
        } else if (turns.length > 0) {
          assert.equal(queue.take(), turns[0]!.values.shift());
          turns.push(turns.shift()!);
        }
        turns = turns.filter((turn) => turn.values.length > 0);
        assert.equal(queue.size, names.flatMap(valuesOf).length);
        for (const each of names) assert.equal(queue.sizeOf(each), valuesOf(each).length);
      }
    }),
  );
});
