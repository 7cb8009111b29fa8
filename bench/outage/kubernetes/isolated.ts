/**
 * The part of `outage --kubernetes` that runs in namespaces; see `runIsolated`. The folder of
 * Kubernetes' programs comes before the user's options.
 */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Harness } from "../../../test/compat/programs/harness.ts";
import { PACKAGES } from "../../../test/compat/programs/install.ts";
import { type ApiConnection, connectAsAdmin } from "../../../test/compat/programs/kubernetes.ts";
import { chooseDir } from "../../compare.ts";
import { CLOUD_SYNC_MS } from "../../latency/rows.ts";
import { buildPackage } from "../../package.ts";
import { aligned, markdownTable, originOf, writeSection } from "../../report.ts";
import { type ServerName, titleOf } from "../../servers.ts";
import { type HostedMember, withCluster } from "../cluster.ts";
import { describeErrors, duration } from "../figures.ts";
import { createNetwork } from "../network.ts";
import { warmUp } from "../observe.ts";
import { createHostCertificates, PROXY_ADDRESS, startProxy } from "../proxy.ts";
import { RecoveringControlPlane } from "./control-plane.ts";
import { EventRows, problemOfRows } from "./event-rows.ts";
import { assignRoles, type KubernetesFault } from "./faults.ts";
import { cellsOf, HEADINGS, type KubernetesOutcome } from "./figures.ts";
import { CREATES_PER_SECOND, ObjectLoad } from "./load.ts";
import { parseKubernetesOptions } from "./options.ts";

/** The load runs this long before a fault, while the controllers start, and as long after it. */
const MARGIN_MS = 5000;
const COLUMNS = ["fault", "server", ...HEADINGS];

const [slowSync, bin, ...argv] = process.argv.slice(3) as [string, string, ...string[]];
const options = parseKubernetesOptions(argv);
const baseDir = options.dir ?? chooseDir();
const { source } = options;
const skein = source === undefined ? { packageDir: await buildPackage() } : { sourceDir: source };

async function measure(
  fault: KubernetesFault,
  members: readonly HostedMember[],
  controlPlane: RecoveringControlPlane,
  { harness, connection }: { harness: Harness; connection: ApiConnection },
): Promise<KubernetesOutcome> {
  await fault.prepare?.(members, options.defragMb);
  await controlPlane.recover();
  const roles = await assignRoles(members, fault.role);
  using events = new EventRows(harness, bin);
  await events.watchAt(roles.sick);
  let beganMs = 0;
  let faultMs = 0;
  const requests = await new ObjectLoad(connection).during(async () => {
    await sleep(MARGIN_MS);
    const role = (await roles.sick.status()).isLeader ? "leader" : "follower";
    const isSteady = role === fault.role && controlPlane.deposed().length === 0;
    assert(isSteady, "a leader has changed before the fault: use a quieter machine");
    beganMs = Date.now();
    await fault.run(roles, options.seconds * 1000);
    faultMs = Date.now() - beganMs;
    await sleep(MARGIN_MS);
  });
  return {
    faultMs,
    requests: requests.map((request) => ({ ...request, dueMs: request.dueMs - beganMs })),
    deposed: controlPlane.deposed(),
    eventRows: events.rows,
  };
}

/** One line of the table. */
interface Row {
  readonly fault: KubernetesFault;
  readonly cells: string[];
  readonly problem: string | null;
}

/** Causes the faults with or without the proxy, under one control plane. */
async function measureServer(name: ServerName, isProxied: boolean): Promise<Row[]> {
  const faults = options.faults.filter((fault) => (fault.isProxied ?? false) === isProxied);
  if (faults.length === 0) return [];
  // The harness only runs Kubernetes here. It starts no members.
  const harness = new Harness("skein", bin);
  console.log(`The logs of Kubernetes and the times of all requests go to ${harness.dir}`);
  const tls = await createHostCertificates(harness.dir);
  const flags = ["--log-level=info", "--watch-progress-notify-interval=5s"];
  const cluster = { name, baseDir, slowSync, tls, flags, isKept: options.keep, ...skein };
  const rows: Row[] = [];
  await withCluster(cluster, async (members) => {
    await using cleanUp = new AsyncDisposableStack();
    cleanUp.defer(() => harness.stop());
    await warmUp(members);
    const controlPlane = new RecoveringControlPlane(harness, members);
    if (isProxied) {
      cleanUp.use(await startProxy(cluster, members, path.join(harness.dir, "proxy.log")));
    }
    const urls = isProxied ? [`https://${PROXY_ADDRESS}`] : members.map(({ tlsUrl }) => tlsUrl);
    await controlPlane.start(tls, urls);
    const connection = cleanUp.adopt(connectAsAdmin(harness), ({ agent }) => agent.destroy());
    for (const fault of faults) {
      const outcome = await measure(fault, members, controlPlane, { harness, connection });
      harness.write(`${fault.name}.json`, outcome);
      const line = [fault.title, titleOf(name), ...cellsOf(outcome)];
      rows.push({ fault, cells: line, problem: problemOfRows(outcome.eventRows, name) });
      console.log([line.join(" | "), ...describeErrors(outcome.requests)].join("\n"));
    }
  });
  if (!options.keep) rmSync(harness.dir, { recursive: true });
  return rows;
}

function record(table: readonly string[][]): void {
  const [, version] = PACKAGES.kubernetes.conda[0].split("=");
  const body = `${originOf(["outage", ...argv], baseDir)} One run.

${markdownTable(COLUMNS, table)}

The API server of Kubernetes ${version} uses all three members, with mutual TLS.
In the rows with a proxy, it uses only \`skein grpc-proxy\` on its own host, also in front of etcd.
It gets ${CREATES_PER_SECOND} creates and as many gets a second, over ten kinds,
until ${duration(MARGIN_MS)} after the fault. The sick member is the one with the most watches.
A create counts as failed or as slow, but not as both. A watch delay is the time from the answer to
a create to its event. The controller manager and the scheduler can each lose one leader election.
Blank rows are those of \`kubectl get events -w\`, whose watch is on the sick member.

A member that is cut off from its peers still reaches its clients.
The defragmented member has ${options.defragMb} MB, and its syncs take ${CLOUD_SYNC_MS} ms.`;
  writeSection("Kubernetes with one sick member", body);
  console.log("written: bench/RESULTS.md");
}

createNetwork();
const rows: Row[] = [];
for (const name of options.servers) {
  for (const isProxied of [false, true]) rows.push(...(await measureServer(name, isProxied)));
}
const table = options.faults.flatMap((fault) =>
  rows.filter((row) => row.fault === fault).map(({ cells }) => cells),
);
console.log(`\n${aligned([COLUMNS, ...table])}\n`);
if (options.record) record(table);
for (const { cells, problem } of rows) {
  if (problem === null) continue;
  console.log(`WRONG: ${cells[0]}, on ${cells[1]}: ${problem}`);
  process.exitCode = 1;
}
