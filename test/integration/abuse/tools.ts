// The programs beside the core, as the abuse suite and the tests of their defences start them.
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import path from "node:path";
import { type Program, spawnServer } from "../program.ts";
import { freePort } from "../server-process.ts";

/** The flag of the main listener, the other arguments, and the last log line of the start. */
const TOOLS: Readonly<Record<string, readonly [listen: string, args: string, ready: RegExp]>> = {
  backup: ["metrics-addr", "--to=DIR/backup --user=root:pw", /serving metrics/],
  confd: ["metrics-addr", "--backend=etcdv3 --confdir=DIR --user=root:pw", /serving metrics/],
  consul: [
    "http-addr",
    "--dns-addr=ANY --metrics-addr=ANY --user=root:pw --dns-user=root:pw --dns-enable-truncate",
    /serving the Consul API/,
  ],
  gateway: ["listen-addr", "start --metrics-addr=ANY", /ready to proxy/],
  "grpc-proxy": ["listen-addr", "start --metrics-addr=ANY", /started gRPC proxy/],
  metad: [
    "listen",
    "--listen-manage=ANY --metrics-addr=ANY --prefix=/m --user=root:pw",
    /serving metadata/,
  ],
  "v2-proxy": ["listen-addr", "--metrics-addr=ANY --user=root:pw", /serving the v2 API/],
  zookeeper: [
    "listen-addr",
    "--metrics-addr=ANY --user=root:pw --max-tree-bytes=256MiB",
    /serving the ZooKeeper protocol/,
  ],
};

/** A running subcommand. */
export interface Tool {
  readonly program: Program;
  /** Of its main listener. */
  readonly port: number;
}

interface Cluster {
  readonly endpoint: string;
  readonly dir: string;
}

/** The arguments of `skein` for a subcommand with all of its listeners, the main one at `port`. */
export function toolArgs(name: string, cluster: Cluster, port: number): string[] {
  assert.ok(name in TOOLS, `add the subcommand ${name} to TOOLS`);
  const [listen, args] = TOOLS[name]!;
  mkdirSync(path.join(cluster.dir, "conf.d"), { recursive: true });
  const words = args
    .replaceAll("ANY", "127.0.0.1:0")
    .split(" ")
    .map((word) => word.replace("DIR", cluster.dir));
  return [name, ...words, `--${listen}=127.0.0.1:${port}`, `--endpoints=${cluster.endpoint}`];
}

/** Starts a subcommand with all of its listeners. */
export async function startTool(
  name: string,
  cluster: Cluster,
  flags: readonly string[] = [],
  env: Readonly<Record<string, string>> = {},
): Promise<Tool> {
  const port = await freePort();
  const program = spawnServer([...toolArgs(name, cluster, port), ...flags], env);
  const [, , ready] = TOOLS[name]!;
  await program.saw(ready);
  return { program, port };
}

/** Matches the last log line of a subcommand's start. */
export function toolReady(name: string): RegExp {
  return TOOLS[name]![2];
}
