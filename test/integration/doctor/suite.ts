/** Causes each finding of the doctor on real servers, pastes its commands, and sees it go. */
import { tmpdir } from "node:os";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import type { Maker } from "../../compat/cluster/processes.ts";
import * as data from "./data-scenarios.ts";
import { kubernetes } from "./kubernetes-scenario.ts";
import * as members from "./member-scenarios.ts";
import { nemesis, TOPOLOGIES } from "./nemesis.ts";
import * as space from "./space-scenarios.ts";

const ALL: readonly Maker[] = ["etcd", "skein", "etcd-3.6", "etcd-3.5"];
const BOTH = ALL.slice(0, 2);
const ETCDS: readonly Maker[] = ["etcd", "etcd-3.6", "etcd-3.5", "etcd-3.4"];

/** The faults in each run of the nemesis. */
const NEMESIS_ROUNDS = { ci: 12, full: 60 } as const;

/** Each scenario, and its servers. The CI size takes only the first. */
const SCENARIOS: readonly (readonly [typeof kubernetes, readonly Maker[]])[] = [
  [space.fullOfHistory, ALL],
  [space.fullOfObjects, ALL],
  [space.prefixQuota, ["skein"]],
  [space.young, ALL],
  [space.manyKeys, ALL],
  [space.waste, ALL],
  [space.users, ALL],
  [space.shards, ["skein"]],
  [space.standby, ["skein"]],
  [members.failures, ALL],
  [members.deadBackup, ["skein"]],
  [members.mixtures, BOTH],
  [members.corruption, ["etcd"]],
  [data.skippedEntries, ETCDS],
  [data.otherValue, ETCDS],
  [data.hungHash, ["etcd"]],
  [members.slowDisk, ["etcd"]],
  [members.lag, BOTH],
  [members.slowPeer, BOTH],
  [members.certificates, BOTH],
  [kubernetes, ["etcd"]],
];

/** `--only PATTERN` matches names like `waste on skein`. `--screenshots DIR` saves pictures. */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const options = { only: { type: "string" }, screenshots: { type: "string" } } as const;
  const { only = "", screenshots } = parseArgs({ args: [...args], options }).values;
  // The members keep their data in memory, because other programs can really make a disk slow.
  const usual = tmpdir();
  process.env["TMPDIR"] = "/dev/shm";
  using _ = { [Symbol.dispose]: () => void (process.env["TMPDIR"] = usual) };
  const runs = SCENARIOS.flatMap(([scenario, makers]) =>
    (size === "full" ? makers : makers.slice(0, 1)).map((maker) => ({
      name: `${scenario.name} on ${maker}`,
      start: () => scenario(maker, screenshots),
    })),
  );
  const rounds = size === "full" ? NEMESIS_ROUNDS.full : NEMESIS_ROUNDS.ci;
  for (const [name, topology] of Object.entries(TOPOLOGIES)) {
    runs.push({ name: `nemesis on ${name}`, start: () => nemesis(topology, seed, rounds) });
  }
  const result = { passed: 0, failed: 0 };
  for (const { name, start } of runs.filter((each) => new RegExp(only).test(each.name))) {
    try {
      await start();
      console.log(`ok     ${name}`);
      result.passed += 1;
    } catch (error) {
      console.log(`FAILED ${name}\n`, error);
      result.failed += 1;
    }
  }
  return result;
}
