/**
 * Runs unmodified third-party programs on a cluster. See
 * docs/design/testing.md#third-party-programs.
 */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import path from "node:path";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { HELM } from "../../deploy/rendering.ts";
import { SHAPE_OPTIONS } from "../cluster/cluster-shape.ts";
import { missingOracle, oraclePath } from "../oracles/oracles.ts";
import { clusterFolder } from "./cluster-folder.ts";
import { coredns } from "./coredns.ts";
import { events } from "./events.ts";
import { flood } from "./flood.ts";
import { Harness } from "./harness.ts";
import { install, PACKAGES } from "./install.ts";
import { kubernetes } from "./kubernetes.ts";
import { patroni } from "./patroni.ts";
import { prometheus, vanishedCluster } from "./prometheus.ts";
import { restore } from "./restore.ts";
import { rollout } from "./rollout.ts";
import { tooz } from "./tooz.ts";
import { vault } from "./vault.ts";

const SCENARIOS = [
  { scenario: coredns, packages: PACKAGES.coredns },
  { scenario: prometheus, packages: PACKAGES.prometheus },
  { scenario: vanishedCluster, packages: PACKAGES.prometheus },
  { scenario: tooz, packages: PACKAGES.python },
  { scenario: vault, packages: PACKAGES.vault },
  { scenario: patroni, packages: PACKAGES.python },
  { scenario: kubernetes, packages: PACKAGES.kubernetes },
  { scenario: restore, packages: PACKAGES.kubernetes },
  { scenario: clusterFolder, packages: PACKAGES.kubernetes },
  { scenario: flood, packages: PACKAGES.kubernetes },
  { scenario: events, packages: PACKAGES.kubernetes },
  { scenario: rollout, packages: { conda: [...PACKAGES.kubernetes.conda, ...HELM.conda] } },
];

/** The folder of the control plane that `npm run oracles` builds from Kubernetes' sources. */
function newestKubernetes(): string {
  return path.dirname(oraclePath("kubeadm") ?? assert.fail(missingOracle("kubeadm")));
}

/**
 * `--only REGEX` selects scenarios by name. `--etcd` runs them on etcd 3.7 as a control, and
 * `--shards N` on a sharded cluster. `--members N` gives the size of the cluster; the default is 3.
 * `--newest-kubernetes` runs only the scenarios of Kubernetes, with that control plane.
 */
export async function run({ args }: LongOptions): Promise<LongResult> {
  const options = {
    only: { type: "string", default: "" },
    etcd: { type: "boolean" },
    "newest-kubernetes": { type: "boolean" },
    ...SHAPE_OPTIONS,
  } as const;
  const { values } = parseArgs({ args: [...args], options });
  const { only, etcd, shards, members, "newest-kubernetes": isNewest = false } = values;
  const shape = { members: Number(members ?? 3), shards: Number(shards ?? 0) };
  // A sharded cluster has no prefix quota. The cluster of `events` is etcd, which has no shards.
  // `restore` and `clusterFolder` make ordinary directories.
  const unsharded = [flood, events, restore, clusterFolder];
  const possible = SCENARIOS.filter(
    ({ scenario }) => shape.shards === 0 || !unsharded.includes(scenario),
  ).filter(({ packages }) => !isNewest || packages.conda[0]!.startsWith("kubernetes"));
  const selected = possible.filter(({ scenario }) => new RegExp(only).test(scenario.name));
  if (selected.length === 0) {
    throw new Error(
      `--only must match one of ${possible.map(({ scenario }) => scenario.name).join(", ")}`,
    );
  }
  let failed = 0;
  for (const { scenario, packages } of selected) {
    const maker = etcd === true || scenario === events ? "etcd" : "skein";
    const bin = isNewest ? `${newestKubernetes()}:${install(packages)}` : install(packages);
    const harness = new Harness(maker, bin, shape);
    try {
      await scenario(harness);
      // That scenario starts its members from their folders, and not through the harness.
      if (scenario !== clusterFolder) await harness.verifyCluster();
    } catch (error) {
      failed += 1;
      console.log(`FAIL ${scenario.name}; logs are in ${harness.dir}\n`, error);
      continue;
    } finally {
      await harness.stop();
    }
    console.log(`ok ${scenario.name}`);
    rmSync(harness.dir, { recursive: true, force: true, maxRetries: 3 });
  }
  return { passed: selected.length - failed, failed };
}
