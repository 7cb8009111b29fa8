import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import { ClusterWorld } from "../cluster/world.ts";
import { Accidents } from "./accidents.ts";
import { RepairCluster } from "./cluster.ts";
import { DAMAGES, damageWitness, type Mishap, strandWitness } from "./damaged-witness.ts";
import { contentOf, DATABASE } from "./files.ts";

function found(snapshotCount: number): Accidents {
  const world = new ClusterWorld(1, 3, { config: { snapshotCount, snapshotCatchupEntries: 1 } });
  world.tuning = { ...world.tuning, walSegmentBytes: 32 * 1024 };
  const accidents = new Accidents(new RepairCluster(world));
  accidents.found(false);
  return accidents;
}

function outlive(mishap: Mishap, snapshotCount: number): void {
  damageWitness(found(snapshotCount), mishap, new Prng(1));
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

// Without its log and `member/history`, a member knows only the term and index of its database.
// Such a majority uses that term again, so the member cannot see the fork (docs/limitations.md).
for (const setback of ["wiped", "restored"] as const) {
  test(`a member that rejoins a ${setback} majority with only its database sets that aside`, () => {
    const accidents = found(10);
    const { cluster } = accidents;
    const damage = "a deleted log and --rejoin";
    const mishap = { damage, setback, lostRounds: 2, laterRounds: 9 } as const;
    const { witness, others } = strandWitness(accidents, mishap, new Prng(1));
    const { disk } = witness.machine;
    const database = contentOf(disk, DATABASE);
    assert.ok(database.length > 0);
    witness.start();
    cluster.run(60_000, () => witness.isServing && cluster.isWhole());
    assert.ok(cluster.isWhole());
    assert.throws(() => accidents.requireKeys(others[0]!), /lacks k/u);
    assert.ok(contentOf(disk, "data/member/damaged/db").equals(database));
  });
}
