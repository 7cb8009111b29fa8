import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import { inOneGo } from "../../base/sliced.ts";
import { Tree } from "./tree.ts";
import { viewOf } from "./view.ts";

test("a long view takes many steps, and shows the state of its first step", () => {
  const prng = new Prng(1);
  const [live, model] = [0, 1].map(() => ({ data: new Tree(), control: new Tree() }));
  let revision = 0;
  const change = (count: number): void => {
    for (let i = 0; i < count; i++) {
      const path = [3, 40, 40].map((names) => String(prng.below(names)));
      const value = prng.chance(0.8) ? String(revision) : undefined;
      revision += 1;
      for (const { data, control } of [live!, model!]) {
        data.set(path, value, revision);
        control.set(["mapping", "g", "host", String(i % 3)], `/${path[0]}`, revision);
      }
    }
  };
  change(5000);
  for (const path of [[], ["self"], []]) {
    const query = { group: "g", address: "host", path };
    const expected = inOneGo(viewOf(model!, query, () => {})).value;
    const steps = viewOf(live!, query, () => {});
    for (let step = 0; step < 4; step++) {
      assert.equal(steps.next().done, false);
      change(100);
    }
    const view = inOneGo(steps);
    assert.deepEqual(view.value, expected);
    assert.ok(view.mayHaveChanged());
  }
});
