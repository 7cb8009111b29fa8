/** Causes each finding of the doctor on real servers, pastes its commands, and sees it go. */
import { tmpdir } from "node:os";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import type { Maker } from "../../compat/cluster/processes.ts";
import { kubernetes } from "./kubernetes-scenario.ts";
import * as members from "./member-scenarios.ts";
import * as space from "./space-scenarios.ts";

const ALL: readonly Maker[] = ["etcd", "skein", "etcd-3.6", "etcd-3.5"];
const BOTH = ALL.slice(0, 2);

/** Each scenario, and its servers. The CI size takes only the first. */
const SCENARIOS: readonly (readonly [typeof kubernetes, readonly Maker[]])[] = [
  [space.fullOfHistory, ALL],
  [space.waste, ALL],
  [space.users, ALL],
  [space.shards, ["skein"]],
  [space.standby, ["skein"]],
  [members.failures, ALL],
  [members.mixtures, BOTH],
  [members.corruption, ["etcd"]],
  [members.slowDisk, ["etcd"]],
  [members.lag, BOTH],
  [members.slowPeer, BOTH],
  [members.certificates, BOTH],
  [kubernetes, ["etcd"]],
];

/** `--only PATTERN` matches names like `waste on skein`. `--screenshots DIR` saves pictures. */
export async function run({ size, args }: LongOptions): Promise<LongResult> {
  const options = { only: { type: "string" }, screenshots: { type: "string" } } as const;
  const { only = "", screenshots } = parseArgs({ args: [...args], options }).values;
  // The members keep their data in memory, because other programs can really make a disk slow.
  const usual = tmpdir();
  process.env["TMPDIR"] = "/dev/shm";
  using _ = { [Symbol.dispose]: () => void (process.env["TMPDIR"] = usual) };
  const result = { passed: 0, failed: 0 };
  for (const [scenario, makers] of SCENARIOS) {
    for (const maker of size === "full" ? makers : makers.slice(0, 1)) {
      const name = `${scenario.name} on ${maker}`;
      if (!new RegExp(only).test(name)) continue;
      try {
        await scenario(maker, screenshots);
        console.log(`ok     ${name}`);
        result.passed += 1;
      } catch (error) {
        console.log(`FAILED ${name}\n`, error);
        result.failed += 1;
      }
    }
  }
  return result;
}
