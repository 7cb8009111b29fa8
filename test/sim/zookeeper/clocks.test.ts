import { test } from "node:test";
import { checkSkew, SKEWS } from "./clocks.ts";
import { ZkWorld } from "./world.ts";

for (const skew of SKEWS) {
  test(`a TTL node lasts for its TTL, whatever the clocks say: ${skew}`, () => {
    const world = new ZkWorld(1, 1);
    return world.run(() => checkSkew(world, skew));
  });
}
