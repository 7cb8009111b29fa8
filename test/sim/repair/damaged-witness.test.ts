import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import { ClusterWorld } from "../cluster/world.ts";
import { Accidents } from "./accidents.ts";
import { RepairCluster } from "./cluster.ts";
import { DAMAGES, damageWitness, type Mishap } from "./damaged-witness.ts";

function outlive(mishap: Mishap, snapshotCount: number): void {
  const world = new ClusterWorld(1, 3, { config: { snapshotCount, snapshotCatchupEntries: 1 } });
  world.tuning = { ...world.tuning, walSegmentBytes: 32 * 1024 };
  const accidents = new Accidents(new RepairCluster(world));
  accidents.found(false);
  damageWitness(accidents, mishap, new Prng(1));
}

test("the only member with 200 writes has a flipped byte in its log, and keeps them", () => {
  const rounds = { lostRounds: 25, laterRounds: 1 };
  outlive({ damage: "a flipped log", setback: "rolled back", ...rounds }, 10_000);
});

for (const damage of Object.keys(DAMAGES) as Mishap["damage"][]) {
  // `member/history` lacks the end of the last term, so comparing only that file would miss the
  // fork.
  test(`a member with ${damage} is not repaired by a majority that has overtaken it`, () => {
    outlive({ damage, setback: "rolled back", lostRounds: 1, laterRounds: 3 }, 10);
  });

  test(`a member with ${damage} and an uncommitted end is repaired`, () => {
    outlive({ damage, setback: "intact", lostRounds: 1, laterRounds: 1 }, 10);
  });
}
