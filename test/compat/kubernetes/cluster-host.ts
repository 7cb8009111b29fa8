// The storage tests start hundreds of servers, and kill each with SIGKILL. A process for each
// member would take too long, so their clusters run in the suite's process. The tests start only a
// shell, which sends its flags to the suite. The cluster ends when that connection closes.

import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { createInterface } from "node:readline";
import { pipeline } from "node:stream";
import { type TestCluster, testCluster } from "../../../src/embed/testing.ts";
import { assertShape, type ClusterShape } from "../cluster/cluster-shape.ts";
import { until } from "../cluster/raft-snapshots.ts";

/** `$0` is the host's port. */
const SHELL_SCRIPT = 'exec 3<>"/dev/tcp/127.0.0.1/$0"; echo "$@" >&3; read -u 3';
/** The flags of a single server that a cluster in memory replaces. */
const REPLACED_FLAGS = /^(data-dir|initial-cluster|[a-z-]+-urls)$/;

/** Runs a cluster for each process of `command`. */
export interface ClusterHost extends Disposable {
  /** It takes a server's flags, in the form `--name=value`. */
  readonly command: readonly string[];
}

/** A cluster that fails to start, or has another shape, ends this process with its error. */
export async function hostClusters(shape: ClusterShape): Promise<ClusterHost> {
  let started = 0;
  const host = createServer((shell) => void runCluster(shell, shape, started++ % shape.members));
  await once(host.listen(0, "127.0.0.1"), "listening");
  return {
    command: ["bash", "-c", SHELL_SCRIPT, String((host.address() as AddressInfo).port)],
    [Symbol.dispose]: () => void host.close(),
  };
}

/** Once the cluster is ready, the test's client URL leads to the member with `memberIndex`. */
async function runCluster(shell: Socket, shape: ClusterShape, memberIndex: number): Promise<void> {
  const killed = once(shell, "close");
  const [line] = (await once(createInterface(shell), "line")) as [string];
  const given = [...line.matchAll(/--([a-z-]+)=(\S*)/g)].map((it) => [it[1]!, it[2]!] as const);
  const flags = Object.fromEntries(given.filter(([name]) => !REPLACED_FLAGS.test(name)));
  await using cluster = await testCluster({
    size: shape.members,
    flags: { ...flags, shards: shape.shards },
    onLog: ({ message, fields }) => console.log(message, fields),
  });
  await until("a leader in each group", () => hasAllLeaders(cluster));
  await assertShape(cluster.client, shape);
  const port = portOf(cluster.endpoints[memberIndex]!);
  const relay = createServer({ noDelay: true }, (client) => {
    pipeline(client, connect({ host: "127.0.0.1", port, noDelay: true }), client, () => {});
  });
  relay.listen(portOf(new Map(given).get("listen-client-urls")!), "127.0.0.1");
  await killed;
  relay.close();
}

async function hasAllLeaders({ client }: TestCluster): Promise<boolean> {
  return (await client.shards.status()).shards.every(({ leader }) => leader !== 0n);
}

function portOf(url: string): number {
  return Number(new URL(url).port);
}
