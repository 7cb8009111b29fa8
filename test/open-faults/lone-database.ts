/**
 * An open fault, so these tests fail, and no tier or suite runs them:
 * `npm run node -- test/open-faults/lone-database.ts`.
 *
 * A member without its log and `member/history` knows only the term and index of its database. A
 * majority that was wiped or restored uses that term again. Once it has passed that index, the
 * member rejoins without an alarm, and the newest writes remain only in `member/damaged`.
 */
import { test } from "node:test";
import { Prng } from "../../src/base/prng.ts";
import { ClusterWorld } from "../sim/cluster/world.ts";
import { Accidents } from "../sim/repair/accidents.ts";
import { RepairCluster } from "../sim/repair/cluster.ts";
import { damageWitness } from "../sim/repair/damaged-witness.ts";

for (const setback of ["wiped", "restored"] as const) {
  test(`a member with only its database notices that the majority was ${setback}`, () => {
    const config = { snapshotCount: 10, snapshotCatchupEntries: 1 };
    const accidents = new Accidents(new RepairCluster(new ClusterWorld(1, 3, { config })));
    accidents.found(false);
    const damage = "a deleted log and --rejoin";
    damageWitness(accidents, { damage, setback, lostRounds: 2, laterRounds: 9 }, new Prng(1));
  });
}
