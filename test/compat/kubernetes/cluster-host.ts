// The storage tests start hundreds of servers, and kill each with SIGKILL. A process for each
// member would take too long, so their clusters run in the suite's process. The tests start only a
// shell, which sends its flags to the suite. The cluster ends when that connection closes.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { createInterface } from "node:readline";
import { pipeline } from "node:stream";
import { type EmbeddedMember, startMember } from "../../../src/embed/embedded-member.ts";
import type { FlagValue } from "../../../src/embed/options.ts";
import { freePorts } from "../../integration/server-process.ts";
import { until, waitFor } from "../../until.ts";
import { assertShape, type ClusterShape } from "../cluster/cluster-shape.ts";
import type { ServerProgram } from "../ctl/servers.ts";

/** `$0` is the host's port. */
const SHELL_SCRIPT = 'exec 3<>"/dev/tcp/127.0.0.1/$0"; echo "$@" >&3; read -u 3';
/** The flags of a single server that a cluster in memory replaces. */
const REPLACED_FLAGS = /^(data-dir|initial-cluster|[a-z-]+-urls)$/;
/** Half of the defaults, because every test waits for the first elections. */
const TIMING_FLAGS = { "heartbeat-interval": 50, "election-timeout": 500 };

/** Runs a cluster for each process of `command`. */
export interface ClusterHost extends Disposable {
  /** It takes a server's flags, in the form `--name=value`. */
  readonly command: readonly string[];
}

/** A cluster that fails to start, or has another shape, ends this process with its error. */
export async function hostClusters(
  shape: ClusterShape,
  proxy: ServerProgram | null,
): Promise<ClusterHost> {
  let started = 0;
  const host = createServer(
    (shell) => void runCluster(shell, shape, started++ % shape.members, proxy),
  );
  await once(host.listen(0, "127.0.0.1"), "listening");
  return {
    command: ["bash", "-c", SHELL_SCRIPT, String((host.address() as AddressInfo).port)],
    [Symbol.dispose]: () => void host.close(),
  };
}

/**
 * Once the cluster is ready, the test's client URL leads to the proxy, if there is one, and
 * otherwise to the member with `memberIndex`.
 */
async function runCluster(
  shell: Socket,
  shape: ClusterShape,
  memberIndex: number,
  proxy: ServerProgram | null,
): Promise<void> {
  const killed = once(shell, "close");
  const [line] = (await once(createInterface(shell), "line")) as [string];
  const given = [...line.matchAll(/--([a-z-]+)=(\S*)/g)].map((it) => [it[1]!, it[2]!] as const);
  const flags = Object.fromEntries(given.filter(([name]) => !REPLACED_FLAGS.test(name)));
  const members = await startMembers(shape.members, { ...flags, shards: shape.shards });
  const called = members[memberIndex]!;
  const admin = called.client();
  await waitFor("a leader in each group", async () =>
    (await admin.shards.status()).shards.every(({ leader }) => leader !== 0n),
  );
  await assertShape(admin, shape);
  const memberPort = portOf(called.clientUrls[0]!);
  using stack = new DisposableStack();
  const grpcPort = proxy === null ? memberPort : await startProxy(proxy, members, stack);
  const relay = createServer({ noDelay: true }, (client) => {
    client.on("error", () => {});
    client.once("data", (first: Buffer) => {
      // The tests wait for /readyz, which only a member serves.
      const port = first.toString("latin1").startsWith("GET ") ? memberPort : grpcPort;
      const server = connect({ host: "127.0.0.1", port, noDelay: true });
      server.write(first);
      pipeline(client, server, client, () => {});
    });
  });
  relay.listen(portOf(new Map(given).get("listen-client-urls")!), "127.0.0.1");
  await killed;
  relay.close();
  stack.dispose();
  await Promise.all(members.map((member) => member.close()));
}

/** Starts a gRPC proxy that ends with `stack`. Returns its port, once it serves. */
async function startProxy(
  { command, prefix }: ServerProgram,
  members: readonly EmbeddedMember[],
  stack: DisposableStack,
): Promise<number> {
  const [port] = await freePorts(1);
  const endpoints = members.map(({ clientUrls }) => clientUrls[0]).join();
  const flags = [`--endpoints=${endpoints}`, `--listen-addr=127.0.0.1:${port}`];
  const child = spawn(command, [...prefix, "grpc-proxy", "start", ...flags], { stdio: "ignore" });
  stack.defer(() => void child.kill("SIGKILL"));
  const isHealthy = async () => (await fetch(`http://127.0.0.1:${port}/health`)).ok;
  // The connection is refused until the proxy listens.
  await until(isHealthy, { what: "the proxy", retryOn: (error) => error instanceof TypeError });
  return port!;
}

/** The peers use real sockets. The network of `testCluster` is too slow for some tests' limits. */
async function startMembers(
  count: number,
  flags: Record<string, FlagValue>,
): Promise<EmbeddedMember[]> {
  const ports = await freePorts(count);
  const peers = ports.map((port, at) => [`m${at + 1}`, `http://127.0.0.1:${port}`] as const);
  const starts = peers.map(([name, url]) =>
    startMember({
      name,
      inMemory: true,
      listenClientUrls: ["http://127.0.0.1:0"],
      listenPeerUrls: [url],
      initialCluster: Object.fromEntries(peers),
      flags: { ...TIMING_FLAGS, ...flags },
      onLog: ({ message, fields }) => console.log(name, message, fields),
    }),
  );
  return Promise.all(starts);
}

function portOf(url: string): number {
  return Number(new URL(url).port);
}
