/** The faults of `skein grpc-proxy`, in front of real etcd, with TLS on both sides. */
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { cancelledWaiters, commonName, memory, MEMORY_LIMIT_MIB, streams } from "./calls.ts";
import { Stage, type StageFlags } from "./stage.ts";
import {
  configAfterRestore,
  fromHistory,
  largeResponse,
  manyWatches,
  restarts,
  restore,
  restoreWithoutUsers,
  restoreWithUsers,
  WATCHES_MAX,
} from "./watches.ts";

/** Debian's etcd, which is too old for progress requests, the oldest oracle, and the newest. */
const VERSIONS = ["3.4", "3.5", "3.7"];
const SCENARIOS: Record<string, readonly [(stage: Stage) => Promise<void>, StageFlags]> = {
  history: [fromHistory, {}],
  restarts: [restarts, {}],
  restore: [restore, {}],
  "restore-users": [restoreWithUsers, {}],
  "restore-no-users": [restoreWithoutUsers, {}],
  config: [configAfterRestore, {}],
  cancelled: [cancelledWaiters, {}],
  streams: [streams, { etcd: ["--max-concurrent-streams=100"] }],
  memory: [memory, { proxy: [`--memory-limit=${MEMORY_LIMIT_MIB}MiB`] }],
  "many-watches": [manyWatches, { proxy: [`--max-watches=${WATCHES_MAX}`] }],
  "large-response": [largeResponse, { proxy: [`--memory-limit=${MEMORY_LIMIT_MIB}MiB`] }],
  "common-name": [commonName, {}],
};

/** Runs each scenario with each version. `--only` selects by names such as `3.7 restore`. */
export async function run({ args }: LongOptions): Promise<LongResult> {
  const options = { only: { type: "string" }, proxy: { type: "boolean" } } as const;
  const only = new RegExp(parseArgs({ args: [...args], options }).values.only ?? "", "u");
  const result = { passed: 0, failed: 0 };
  for (const version of VERSIONS) {
    for (const [kind, [scenario, flags]] of Object.entries(SCENARIOS)) {
      const name = `${version} ${kind}`;
      if (!only.test(name)) continue;
      try {
        await Stage.run(version, flags, scenario);
        result.passed += 1;
        console.log(`passed ${name}`);
      } catch (error) {
        result.failed += 1;
        console.log(`FAILED ${name}`, error);
      }
    }
  }
  return result;
}
