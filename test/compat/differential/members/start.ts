import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { startProxy } from "../../../integration/proxies/start-proxy.ts";
import { type RunningServer, type ServerProgram, startServer } from "../../ctl/servers.ts";
import { oraclePath } from "../../oracles/oracles.ts";
import { Side } from "../side.ts";
import type { Both } from "../watching/stream-pair.ts";
import { align } from "./align.ts";

/**
 * Gives both servers the same ids for the cluster and the member. Nobody connects to these URLs.
 */
const ALONE = [
  ...["--initial-advertise-peer-urls", "http://127.0.0.1:2380"],
  ...["--initial-cluster", "m1=http://127.0.0.1:2380"],
];
const QUIET = ["--log-level=panic"];
/**
 * Makes etcd use one thread. Requests come one at a time, and more threads would only spend CPU
 * time looking for work.
 */
const FRUGAL = ["GOMAXPROCS=1", "GOGC=400"];
const COMMON = [
  ...["--advertise-client-urls", "http://127.0.0.1:2379"],
  // A small limit, so that events of one revision come in fragments above 640 KiB.
  ...["--max-request-bytes", String(128 * 1024)],
  "--unsafe-no-fsync",
  "--bcrypt-cost=4",
];
/** The kinds of auth token. */
export const TOKEN_KINDS = ["simple", "jwt"] as const;
/** One of `TOKEN_KINDS`. */
export type TokenKind = (typeof TOKEN_KINDS)[number];
/** No token expires during a run. Any file serves as an HMAC secret. */
const TOKEN_FLAGS: Readonly<Record<TokenKind, string>> = {
  simple: "--auth-token-ttl=36000",
  jwt: `--auth-token=jwt,sign-method=HS256,ttl=10h,priv-key=${import.meta.filename}`,
};
/** A long election timeout, so that the leader does not change because the machine is busy. */
const PATIENT = ["--election-timeout", "3000"];

/** How the servers of a comparison are started. */
export interface Setup {
  readonly tokens?: TokenKind | undefined;
  readonly isProxied?: boolean;
  readonly shards?: number;
  /** etcd's release series, which is also Skein's cluster version. */
  readonly series?: string;
}

/**
 * Starts a fresh etcd and a fresh Skein, or a cluster of `members` of each, and brings them
 * into the same state (see `align`). @throws Error when etcd is not installed or a server does not
 * start.
 */
export async function startSides(
  skein: ServerProgram,
  members: number,
  { tokens = "simple", isProxied = false, shards = 0, series = "3.7" }: Setup,
): Promise<Both<Side>> {
  const command = oraclePath("etcd", series);
  if (command === undefined) throw new Error(`etcd ${series} is missing: npm run oracles`);
  const oracle = { label: `etcd ${series}`, command: "env", prefix: [...FRUGAL, command] };
  const start = members === 1 ? startAlone : startCluster;
  const flags = [...COMMON, TOKEN_FLAGS[tokens]];
  const [etcdFlags, skeinFlags] =
    shards === 0 ? [[], [`--max-cluster-version=${series}`]] : shardFlags(shards);
  const starts = await Promise.allSettled([
    start(oracle, [...QUIET, ...flags, ...etcdFlags], members),
    (isProxied ? startProxied : start)(skein, [...flags, ...skeinFlags], members),
  ]);
  const sides = starts.flatMap((each) => (each.status === "fulfilled" ? [each.value] : []));
  const [etcd, ours] = sides;
  if (etcd === undefined || ours === undefined) {
    await Promise.all(sides.map((side) => side.stop()));
    throw starts.find((each) => each.status === "rejected")!.reason;
  }
  await align([etcd, ours], series);
  return [etcd, ours];
}

/**
 * With two replicas, a member of three lacks some shards. The layout is part of Skein's cluster
 * token, so etcd needs that token to get the same ids.
 */
function shardFlags(shards: number): Both<string[]> {
  const token = `--initial-cluster-token=etcd-cluster/${shards} shards/2 replicas`;
  return [[token], [`--shards=${shards}`, "--shard-replicas=2"]];
}

async function startAlone(program: ServerProgram, flags: readonly string[]): Promise<Side> {
  return Side.connect([await startServer(program, [...flags, ...ALONE])]);
}

/** gRPC calls go through the proxy. JSON calls go past it, which its cache must notice. */
async function startProxied(program: ServerProgram, flags: readonly string[]): Promise<Side> {
  const server = await startServer(program, [...flags, ...ALONE]);
  const proxyFlags = [`--endpoints=${server.endpoint}`, "--advertise-client-url="];
  const proxy = await startProxy("grpc-proxy", proxyFlags, program).catch(async (error) => {
    await server.kill();
    throw error;
  });
  const stop = async (): Promise<void> => {
    await Promise.all([proxy.kill(), server.kill()]);
  };
  return Side.connect([{ ...server, stop }], proxy.endpoint);
}

/**
 * Starts the members of one cluster. Their ids are derived from the peer URLs, which must therefore
 * be equal in both clusters. These are sockets with relative names in a directory per cluster, so
 * the clusters do not meet.
 */
async function startCluster(
  program: ServerProgram,
  flags: readonly string[],
  members: number,
): Promise<Side> {
  const directory = mkdtempSync(path.join(tmpdir(), "compat-"));
  const names = Array.from({ length: members }, (_, at) => `m${at + 1}`);
  const urlOf = (name: string): string => `unix://${name}:2380`;
  const initialCluster = names.map((name) => `${name}=${urlOf(name)}`).join(",");
  const starts = await Promise.allSettled(
    names.map((name) => {
      const own = ["--name", name, "--initial-cluster", initialCluster];
      const urls = ["--listen-peer-urls", "--initial-advertise-peer-urls"];
      const peer = urls.flatMap((flag) => [flag, urlOf(name)]);
      return startServer({ ...program, directory }, [...flags, ...PATIENT, ...own, ...peer]);
    }),
  );
  const servers = starts.flatMap((each) => (each.status === "fulfilled" ? [each.value] : []));
  if (servers.length === members) return Side.connect(inDirectory(servers, directory));
  await Promise.all(servers.map((server) => server.kill()));
  rmSync(directory, { recursive: true, force: true });
  throw (starts.find((each) => each.status === "rejected") as PromiseRejectedResult).reason;
}

/** Returns the servers so that `directory` is removed when the last of them has ended. */
function inDirectory(servers: readonly RunningServer[], directory: string): RunningServer[] {
  let left = servers.length;
  const then = async (ended: Promise<void>): Promise<void> => {
    await ended;
    left -= 1;
    if (left === 0) rmSync(directory, { recursive: true, force: true });
  };
  return servers.map((server) => ({
    ...server,
    stop: () => then(server.stop()),
    kill: () => then(server.kill()),
  }));
}
