/** The three units under a real systemd, installed as the guides say. See test/hosts/README.md. */
import path from "node:path";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { ROOT } from "../../integration/program.ts";
import { blocksOf, hostsGuide } from "../hosts-guide.ts";
import type { Lan } from "../machines/lan.ts";
import { boxFiles, runHostSuite } from "../machines/run-on-lan.ts";
import { packageFiles } from "../machines/skein-image.ts";
import { clusterScenarios } from "./cluster.ts";
import { lifeScenarios } from "./life.ts";
import { singleMemberScenarios } from "./single-member.ts";

/** `--only single`, `cluster` or `life` selects a part. Each scenario needs those before it. */
export function run(options: LongOptions): Promise<LongResult> {
  return runHostSuite(import.meta.filename, options, async () => ({
    ...(await boxFiles()),
    ...(await packageFiles()),
    deploy: path.join(ROOT, "deploy"),
  }));
}

/** Runs the scenarios. */
export async function onLan(lan: Lan): Promise<void> {
  const guide = hostsGuide();
  await lifeScenarios(lan);
  await singleMemberScenarios(lan, guide);
  await clusterScenarios(lan, guide);
  if (lan.runsAll) {
    await lan.scenario("every command of the guide has run", async () => {
      guide.assertAllRun(blocksOf("docker"));
    });
  }
}
