/**
 * The entry script of the chart's pods. It decides whether a pod restarts its member, joins the
 * cluster or creates it, and then replaces itself with the server.
 *
 *   entry.mts start           the command of a pod
 *   entry.mts promote         started beside the server; makes the member a voter
 *   entry.mts shrink          a Helm hook; drains and removes the members beyond `replicas`
 *   entry.mts restore FILE    in the first pod; creates the cluster from a database snapshot
 *
 * Invariant: only the first pod creates a cluster, and only after every other pod has said that
 * its volume is empty. A pod that does not answer may have data.
 * Invariant: an empty volume never takes over a member id. The pod joins as a new learner.
 * Invariant: the script deletes no data.
 *
 * Paths are relative to the working directory, where the chart mounts data/, tls/ and tmp/.
 */
import { execFile, execFileSync, spawn } from "node:child_process";
import { existsSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

/** Pod `i` is `${name}-${i}`, at the host `${name}-${i}.${domain}`. */
interface Settings {
  readonly name: string;
  readonly domain: string;
  readonly replicas: number;
  readonly bootstrap: boolean;
  readonly tls: boolean;
  /** For a new cluster; 0 for no shards. Members that join learn both from the others. */
  readonly shards: number;
  readonly shardReplicas: number;
}

interface Member {
  /** Hexadecimal. */
  readonly id: string;
  readonly peerUrl: string;
  readonly isLearner: boolean;
  readonly hasStarted: boolean;
}

const DATA_DIR = "data/skein";
/** Exists once this pod has run a member. It outlives the container, but not the pod. */
const STARTED_FILE = "tmp/started";
/** Exists from joining until the promotion. In a sharded cluster, a learner is ready too. */
const UNPROMOTED_FILE = "data/unpromoted";
const STATUS_PORT = 2381;
const RETRY_MS = 1000;
/** A pod that takes longer counts as unreachable, which only delays a decision. */
const PROBE_TIMEOUT_MS = 3000;
const POD = process.env["POD_NAME"] ?? "";
const LISTEN_HOST = process.env["LISTEN_HOST"] ?? "0.0.0.0";

/** Read on each use, because Kubernetes updates the file of a running pod. */
function settings(): Settings {
  const text = process.env["SETTINGS"] ?? readFileSync("config/settings.json", "utf8");
  return JSON.parse(text) as Settings;
}

function pods(): string[] {
  const { name, replicas } = settings();
  return Array.from({ length: replicas }, (_, ordinal) => `${name}-${ordinal}`);
}

const otherPods = (): string[] => pods().filter((pod) => pod !== POD);
const scheme = (): string => (settings().tls ? "https" : "http");
const clientUrl = (pod: string): string => `${scheme()}://${pod}.${settings().domain}:2379`;
const peerUrl = (pod: string): string => `${scheme()}://${pod}.${settings().domain}:2380`;
const podOf = (member: Member): string => new URL(member.peerUrl).hostname.split(".")[0]!;
const log = (message: string): void => console.error(`entry: ${message}`);

function hasData(): boolean {
  const hasMember = (dir: string): boolean => {
    const wal = `${dir}/member/wal`;
    const hasWal = existsSync(wal) && readdirSync(wal).some((file) => file.endsWith(".wal"));
    return hasWal || existsSync(`${dir}/member/snap/db`);
  };
  const shards = `${DATA_DIR}/shards`;
  return hasMember(DATA_DIR) || hasMember(`${shards}/control`) || existsSync(`${shards}/log`);
}

/** Repeats `attempt` until it succeeds, and logs each new reason for a failure. */
async function retry<T>(attempt: () => T | Promise<T>): Promise<T> {
  for (let logged = ""; ; await sleep(RETRY_MS)) {
    try {
      return await attempt();
    } catch (error) {
      const { message, stderr } = error as Error & { stderr?: string };
      const reason = stderr?.trim().split("\n").at(-1) || message;
      if (reason !== logged) log(`waiting: ${reason}`);
      logged = reason;
    }
  }
}

/** The pods among `candidates` whose status port answers 200 at `route`. */
async function answering(candidates: string[], route: (pod: string) => string): Promise<string[]> {
  const answers = await Promise.all(
    candidates.map(async (pod) => {
      const url = `http://${pod}.${settings().domain}:${STATUS_PORT}${route(pod)}`;
      const signal = AbortSignal.timeout(PROBE_TIMEOUT_MS);
      return (await fetch(url, { signal }).catch(() => null))?.ok === true;
    }),
  );
  return candidates.filter((_, at) => answers[at]);
}

/** The pods that reach a quorum, and run a voter or any member of a sharded cluster. */
const readyAmong = (candidates: string[]) => answering(candidates, () => "/readyz");

/** The route names the pod, because a stale DNS record can lead to another one. */
const emptyAmong = (candidates: string[]) =>
  answering(candidates, (pod) => `/empty/${pod}.${settings().domain}`);

async function requireOthersEmpty(): Promise<void> {
  const others = otherPods();
  const empty = await emptyAmong(others);
  const unknown = others.filter((pod) => !empty.includes(pod));
  if (unknown.length > 0) throw new Error(`no quorum, and ${unknown.join(", ")} may have data`);
}

/** Runs skeinctl against one pod. Credentials come from the pod's ETCDCTL_ variables. */
async function skeinctl(pod: string, ...args: string[]): Promise<string> {
  const env = { ...process.env, ETCDCTL_ENDPOINTS: clientUrl(pod) };
  return (await promisify(execFile)("skeinctl", args, { env })).stdout;
}

/** The list is linearizable, so a member that it lacks has really been removed. */
async function members(pod: string): Promise<Member[]> {
  const lines = (await skeinctl(pod, "member", "list", "--consistency=l")).trim().split("\n");
  return lines.map((line) => {
    const [id, status, , url, , isLearner] = line.split(", ");
    const hasStarted = status === "started";
    return { id: id!.trim(), peerUrl: url!, isLearner: isLearner === "true", hasStarted };
  });
}

async function isSharded(via: string): Promise<boolean> {
  const status = await skeinctl(via, "shard", "status", "--write-out=json");
  return (JSON.parse(status) as { shardCount: number }).shardCount > 0;
}

async function ownMember(via: string): Promise<Member | undefined> {
  return (await members(via)).find((member) => podOf(member) === POD);
}

/** False if no quorum answers: after a full outage, all members must start without one. */
async function wasRemoved(): Promise<boolean> {
  const [via] = await readyAmong(otherPods());
  if (via === undefined) return false;
  return ownMember(via).then(
    (member) => member === undefined,
    () => false,
  );
}

/**
 * A member cannot start if another one is added meanwhile. Without shards, the limit of one learner
 * prevents that. With shards, pods join in the order of their numbers.
 */
async function requireTurn(via: string): Promise<void> {
  if (!(await isSharded(via))) return;
  const earlier = await emptyAmong(pods().slice(0, pods().indexOf(POD)));
  const starting = (await members(via)).filter(({ hasStarted }) => !hasStarted).map(podOf);
  const [first] = [...starting, ...earlier];
  if (first !== undefined) throw new Error(`${first} joins first`);
}

/** Adds this pod as a learner, in place of its former member. Returns `--initial-cluster`. */
async function join(via: string): Promise<string> {
  const former = await ownMember(via);
  if (former !== undefined) {
    await skeinctl(via, "member", "remove", former.id);
    log(`removed member ${former.id}, because its data is not on this volume`);
  }
  await requireTurn(via);
  writeFileSync(UNPROMOTED_FILE, "");
  await skeinctl(via, "member", "add", POD, "--learner", `--peer-urls=${peerUrl(POD)}`);
  log("joining as a learner");
  return (await members(via)).map((member) => `${podOf(member)}=${member.peerUrl}`).join(",");
}

function clusterFlags(state: "new" | "existing", cluster = `${POD}=${peerUrl(POD)}`): string[] {
  return [`--initial-cluster-state=${state}`, `--initial-cluster=${cluster}`];
}

function shardFlags(): string[] {
  const { shards, shardReplicas } = settings();
  return shards > 0 ? [`--shards=${shards}`, `--shard-replicas=${shardReplicas}`] : [];
}

function requireWanted(): void {
  if (!pods().includes(POD)) throw new Error("this pod is beyond `replicas`; scale with Helm");
}

/** Frees the volume of a removed member, so that the pod can join again. */
function setDataAside(): void {
  requireWanted();
  // A scale-down removes the member before it deletes the pod. That pod must not join again.
  if (existsSync(STARTED_FILE)) throw new Error("removed; delete this pod to join again");
  const aside = `data/removed-${Date.now()}`;
  renameSync(DATA_DIR, aside);
  log(`moved the data of the removed member to ${aside}`);
}

/** One attempt to find the cluster for a pod with an empty volume. Returns server flags. */
async function findCluster(): Promise<string[]> {
  requireWanted();
  // `restore` has filled the volume.
  if (hasData()) return clusterFlags("existing");
  const [via] = await readyAmong(otherPods());
  if (via !== undefined) return clusterFlags("existing", await join(via));
  if (POD !== pods()[0]) throw new Error("no other pod has a quorum");
  if (!settings().bootstrap) throw new Error("no quorum, and `bootstrap` is false");
  await requireOthersEmpty();
  log("all volumes are empty: creating a new cluster");
  return [...clusterFlags("new"), ...shardFlags()];
}

function tlsFlags(): string[] {
  return [
    "--cert-file=tls/server/tls.crt",
    "--key-file=tls/server/tls.key",
    "--trusted-ca-file=tls/server/ca.crt",
    "--client-cert-auth",
    "--peer-cert-file=tls/peer/tls.crt",
    "--peer-key-file=tls/peer/tls.key",
    "--peer-trusted-ca-file=tls/peer/ca.crt",
    "--peer-client-cert-auth",
    // Pod addresses change, and reverse DNS lags behind. Only peers hold a certificate of this CA.
    "--peer-skip-client-san-verification",
  ];
}

function identityFlags(): string[] {
  return [
    `--name=${POD}`,
    `--initial-advertise-peer-urls=${peerUrl(POD)}`,
    // A new token gives a new cluster id, so members of an earlier cluster are rejected.
    `--initial-cluster-token=${crypto.randomUUID()}`,
  ];
}

/** Answers the liveness probe and the first pod until the server takes over the port. */
function serveStatus(): void {
  createServer(({ url }, response) => {
    const isEmpty = url === `/empty/${POD}.${settings().domain}` && !hasData();
    response.writeHead(url === "/livez" || isEmpty ? 200 : 503, { connection: "close" }).end();
  }).listen(STATUS_PORT, LISTEN_HOST);
}

async function start(extraFlags: string[]): Promise<void> {
  let cluster = clusterFlags("existing");
  const isRemoved = hasData() && (await wasRemoved());
  if (isRemoved || !hasData()) {
    serveStatus();
    if (isRemoved) await retry(setDataAside);
    cluster = await retry(findCluster);
  }
  writeFileSync(STARTED_FILE, "");
  // Not the resolved path of this file: that disappears when the ConfigMap is updated.
  spawn(process.execPath, ["config/entry.mts", "promote"], { stdio: "inherit" });
  const flags = [
    `--data-dir=${DATA_DIR}`,
    `--listen-client-urls=${scheme()}://${LISTEN_HOST}:2379`,
    `--listen-peer-urls=${scheme()}://${LISTEN_HOST}:2380`,
    `--listen-metrics-urls=http://${LISTEN_HOST}:${STATUS_PORT}`,
    `--advertise-client-urls=${clientUrl(POD)}`,
    ...identityFlags(),
    ...cluster,
    ...(settings().tls ? tlsFlags() : []),
  ];
  process.execve!("/usr/bin/env", ["env", "skein", ...flags, ...extraFlags], process.env);
}

async function promote(): Promise<void> {
  const isNew = existsSync(UNPROMOTED_FILE);
  // A sharded cluster chooses its voters among the members that have been promoted once.
  if (!isNew && existsSync(`${DATA_DIR}/shards`)) return;
  let attempts = 0;
  await retry(async () => {
    const ready = await readyAmong(pods());
    if (!isNew && ready.includes(POD)) return;
    // With authentication, only the leader accepts a promotion by certificate. Try each in turn.
    const via = ready[attempts++ % ready.length];
    if (via === undefined) throw new Error("no pod has a quorum yet");
    const own = await ownMember(via);
    if (own?.isLearner !== true) return;
    await skeinctl(via, "member", "promote", own.id);
    log("promoted to a voter");
  });
  rmSync(UNPROMOTED_FILE, { force: true });
}

/** In a sharded cluster, moves all shards off these members. It waits for the first one. */
async function drain(via: string, surplus: Member[]): Promise<void> {
  if (!(await isSharded(via))) return;
  // All at once, or shards would move to members that leave next.
  for (const { id } of surplus) await skeinctl(via, "shard", "drain", id, "--wait=false");
  log(`draining ${podOf(surplus[0]!)}`);
  await skeinctl(via, "shard", "drain", surplus[0]!.id);
}

/** Removes one member at a time, and only while all remaining pods are ready voters. */
async function shrink(): Promise<void> {
  const kept = pods();
  await retry(async () => {
    for (;;) {
      const ready = await readyAmong(kept);
      const [via] = ready;
      if (via === undefined) throw new Error("no pod has a quorum");
      const surplus = (await members(via)).filter((member) => !kept.includes(podOf(member)));
      if (surplus.length === 0) return;
      const unready = kept.filter((pod) => !ready.includes(pod));
      if (unready.length > 0) throw new Error(`${unready.join(", ")} must be ready first`);
      await drain(via, surplus);
      await skeinctl(via, "member", "remove", surplus[0]!.id);
      log(`removed ${podOf(surplus[0]!)}`);
    }
  });
}

async function restore(args: string[]): Promise<void> {
  if (POD !== pods()[0]) throw new Error(`run this in ${pods()[0]}`);
  if (hasData())
    throw new Error(
      "this volume has data; copy the volumes of all pods, and then give the pods empty ones",
    );
  await requireOthersEmpty();
  // The waiting pod starts as soon as it sees data, so the directory must appear complete.
  const partial = `data/restoring-${Date.now()}`;
  const flags = [`--data-dir=${partial}`, `--initial-cluster=${POD}=${peerUrl(POD)}`];
  flags.push(...identityFlags(), ...shardFlags());
  execFileSync("skeinutl", ["snapshot", "restore", ...args, ...flags], { stdio: "inherit" });
  renameSync(partial, DATA_DIR);
}

// Process 1 of a container has no default signal handlers.
process.on("SIGTERM", () => process.exit(1));
const COMMANDS: Record<string, (args: string[]) => Promise<void>> = {
  start,
  promote,
  shrink,
  restore,
};
const [command = "", ...args] = process.argv.slice(2);
try {
  if (!(command in COMMANDS)) throw new Error("usage: entry.mts start|shrink|restore FILE");
  await COMMANDS[command]!(args);
} catch (error) {
  log((error as Error).message);
  process.exit(1);
}
