/**
 * Makes data directories with etcd 3.4 and 3.5, and moves them to Skein and back. The oracles are
 * the etcd that made a directory, and etcd 3.6. After `npm run oracles etcd-3.5-early`, the full
 * size also uses etcd 3.5.17, which records neither promotions nor updates in its database.
 */
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Prng } from "../../../src/base/prng.ts";
import type { Maker } from "../cluster/processes.ts";
import { oraclePath } from "../oracles/oracles.ts";
import {
  besideEtcd34,
  joinBySnapshot,
  keepOutEtcd34,
  moveAfter,
  randomSteps,
  startRestored,
  type Step,
} from "./histories.ts";
import { OldCluster } from "./old-cluster.ts";
import { refuseAtStart, refuseFromPeers, refuseSnapshot, V2_USES } from "./v2-use.ts";

/** The flags that put a short history into a `.snap` file, or leave all of it in the WAL. */
const PLACES = { snap: ["--snapshot-count=4"], wal: [] } as const;
const V2 = "--enable-v2";
/** CI runs one scenario of each of these kinds. None depends on the timing of an election. */
const CI_KINDS = [/^etcd-3\.[45] restored/u, /^etcd-3\.[45] v2-data/u, /kept-out/u];

function scenariosOf(maker: Maker, random: Prng): [string, () => Promise<void>][] {
  const scenarios: [string, () => Promise<void>][] = [];
  const add = (
    name: string,
    size: number,
    flags: readonly string[],
    body: (old: OldCluster) => Promise<void>,
  ): void =>
    void scenarios.push([`${maker} ${name}`, () => OldCluster.run(maker, size, flags, body)]);
  for (const [place, flags] of Object.entries(PLACES)) {
    const grown: Step[] = ["promote", "put", "promote", "update", "refused"];
    for (const [kind, steps] of Object.entries({ grown, random: randomSteps(random) })) {
      const signal = random.chance(0.5) ? "SIGTERM" : "SIGKILL";
      const name = `${kind} ${place} ${steps.join(",")} ${signal}`;
      add(name, 1, flags, (old) => moveAfter(old, steps, signal));
    }
    for (const [name, use] of Object.entries(V2_USES)) {
      add(`v2-data ${place} ${name}`, 1, [V2, ...flags], (old) => refuseAtStart(old, use));
    }
  }
  add("restored", 3, [], startRestored);
  if (maker === "etcd-3.4") {
    add("beside", 2, [], besideEtcd34);
    add("kept-out", 1, [], keepOutEtcd34);
  } else {
    add("join", 1, PLACES.snap, joinBySnapshot);
    add("v2-peers", 3, [V2], refuseFromPeers);
    add("v2-snapshot", 1, [V2, ...PLACES.snap], refuseSnapshot);
  }
  return scenarios;
}

/** Runs the scenarios one after the other. */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const { only } = parseArgs({ args: [...args], options: { only: { type: "string" } } }).values;
  const random = new Prng(seed);
  const makers: Maker[] = ["etcd-3.4", "etcd-3.5"];
  if (oraclePath("etcd", "3.5.17") !== undefined) makers.push("etcd-3.5.17");
  else if (size === "full") {
    const lack = "etcd 3.5.17 is missing; run: npm run oracles etcd-3.5-early";
    // A row of the qualification must not be green with a third of its scenarios left out.
    if (process.env["CI"]) throw new Error(lack);
    console.log(lack);
  }
  const all = makers.flatMap((maker) => scenariosOf(maker, random));
  const matching = (pattern: RegExp) => all.filter(([name]) => pattern.test(name));
  const chosen =
    size === "ci" && only === undefined
      ? CI_KINDS.map(matching).map((kind) => kind[seed % kind.length])
      : matching(new RegExp(only ?? "", "u"));
  let failed = 0;
  for (const [name, scenario] of chosen) {
    try {
      await scenario();
      console.log(`passed ${name}`);
    } catch (error) {
      failed += 1;
      console.log(`FAILED ${name}`, error);
    }
  }
  return { passed: chosen.length - failed, failed };
}
