import { test } from "node:test";
import { BACKLOGS, checkSlowLink } from "./slow-link.ts";
import { ZkWorld } from "./world.ts";

for (const backlog of BACKLOGS) {
  test(`a client that pings keeps its session behind a backlog of ${backlog}`, () => {
    const world = new ZkWorld(1, 1);
    return world.run(() => {
      world.instances[0].start();
      return checkSlowLink(world, backlog);
    });
  });
}
