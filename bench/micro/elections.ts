/**
 * `node bench/micro/elections.ts`: how long four voters without pre-vote take to elect a leader
 * when two of their logs are behind, by the paper's rule for the timer and by etcd's
 * (docs/design/consensus.md#deviations).
 */
import { Prng } from "../../src/base/prng.ts";
import { Lab } from "../../src/raft/testing/lab.ts";

const ELECTIONS = 20_000;
const ELECTION_TICKS = 5;
const STARTS = [[1], [1, 1], [1], [1, 1]].map((log) => ({ term: 1, log }));

for (const refusalRestartsTimer of [true, false]) {
  const prng = new Prng(1);
  const random = (bound: number): number => prng.below(bound);
  const timeouts = Float64Array.from({ length: ELECTIONS }, () => {
    const config = { electionTicks: ELECTION_TICKS, random, refusalRestartsTimer };
    const lab = new Lab(STARTS.length, config, STARTS);
    let ticks = 0;
    for (; lab.leaders.length === 0; ticks += 1) lab.tick(1);
    return ticks / ELECTION_TICKS;
  }).sort();
  const shown = [0.5, 0.99, 0.999, 1].map((part) => timeouts[Math.ceil(part * ELECTIONS) - 1]);
  const rule = refusalRestartsTimer ? "etcd" : "paper";
  console.log(`${rule}: median, p99, p99.9, max: ${shown.join(", ")} election timeouts`);
}
