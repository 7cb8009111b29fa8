/**
 * What a pod knows of itself and of the other pods. Paths are relative to the working directory,
 * where the chart mounts config/, data/, keys/, tls/ and tmp/.
 */
import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

/** The pod of voter `i` is `${name}-${i}`, at the host `${name}-${i}.${domain}`. */
interface Settings {
  readonly name: string;
  readonly namespace: string;
  readonly domain: string;
  readonly replicas: number;
  /** The pod of read replica `i` is `${name}-${i}`. Absent without read replicas. */
  readonly readReplicas?: { readonly name: string; readonly count: number };
  readonly bootstrap: boolean;
  readonly tls: boolean;
  /** For a new cluster; 0 for no shards. Members that join learn both from the others. */
  readonly shards: number;
  readonly shardReplicas: number;
  /** The pods that may replace their member if their volume is empty. */
  readonly rejoin: readonly string[];
  /** The pods that must not start a member. */
  readonly paused: readonly string[];
  /** The target of the continuous backup; empty without one. */
  readonly backupTo: string;
  /** The source and flags of the restore that replaces a bootstrap; empty without one. */
  readonly restore: readonly string[];
}

/** Serves probes and metrics, without TLS. */
export const STATUS_PORT = 2381;
/** The name of this pod. */
export const POD = process.env["POD_NAME"] ?? "";
/** The pause after a failure. It grows while the reason stays, because attempts start programs. */
const RETRY_MS = { first: 1000, step: 250, max: 10_000 };
/** A pod that takes longer counts as unreachable, which only delays a decision. */
const PROBE_TIMEOUT_MS = 3000;

/** Read on each use, because Kubernetes updates the file of a running pod. */
export function settings(): Settings {
  return JSON.parse(readFileSync("config/settings.json", "utf8")) as Settings;
}

function numbered(name: string, count: number): string[] {
  return Array.from({ length: count }, (_, ordinal) => `${name}-${ordinal}`);
}

/** The names of the pods of the first `count` voters. */
export function pods(count = settings().replicas): string[] {
  return numbered(settings().name, count);
}

/** The names of the pods of the read replicas. */
export function readReplicaPods(): string[] {
  const { readReplicas } = settings();
  return readReplicas === undefined ? [] : numbered(readReplicas.name, readReplicas.count);
}

/** The name alone decides, so no change of the settings can make a read replica a voter. */
export function isVoterPod(pod: string): boolean {
  return pod.replace(/-\d+$/, "") === settings().name;
}

/** The DNS name of a pod. The read replicas have a headless Service of their own. */
export function hostOf(pod: string): string {
  const { domain } = settings();
  return `${pod}.${isVoterPod(pod) ? domain : domain.replace("-peers.", "-read-peers.")}`;
}

/** The pods of the voters, without this pod. */
export const otherPods = (): string[] => pods().filter((pod) => pod !== POD);
export const scheme = (): string => (settings().tls ? "https" : "http");
export const clientUrl = (pod: string): string => `${scheme()}://${hostOf(pod)}:2379`;
export const peerUrl = (pod: string): string => `${scheme()}://${hostOf(pod)}:2380`;
export const log = (message: string): void => console.error(`entry: ${message}`);

/** kubectl with the namespace of the release, for messages. */
export const kubectl = (): string => `kubectl -n ${settings().namespace}`;

/** What an operator types to run a command of the entry script in `pod`. */
export function commandIn(pod: string, command: string): string {
  return `${kubectl()} exec ${pod} -- node config/entry.mts ${command}`;
}

/** Repeats `attempt` until it succeeds, and logs each new reason for a failure. */
export async function retry<T>(attempt: () => T | Promise<T>): Promise<T> {
  for (let logged = "", pauseMs = 0; ; await sleep(Math.min(pauseMs, RETRY_MS.max))) {
    try {
      return await attempt();
    } catch (error) {
      const { message } = error as Error;
      if (message !== logged) log(`waiting: ${message}`);
      pauseMs = message === logged ? pauseMs + RETRY_MS.step : RETRY_MS.first;
      logged = message;
    }
  }
}

/** The data keeps its logins through a rollback or a new installation with other values. */
function withRemedy(message: string): string {
  if (!/user name is empty|authentication failed/.test(message)) return message;
  const values = "auth.enabled, and auth.rootPasswordSecret with the password of its root";
  return `${message}; the cluster's data requires a login, so set ${values}`;
}

/** Runs skeinctl or skeinutl. @throws Error with the program's own message. */
export async function run(
  [program, ...args]: readonly string[],
  { env = {}, input = "" }: { env?: NodeJS.ProcessEnv; input?: string } = {},
): Promise<{ stdout: string; stderr: string }> {
  const running = promisify(execFile)(program!, args, { env: { ...process.env, ...env } });
  // The program may end before it reads its input.
  running.child.stdin!.on("error", () => {}).end(input);
  return running.catch(({ message, stderr }: Error & { stderr: string }) => {
    const cause = /"cannot connect","error":"(.*)"/.exec(stderr) ?? /^Error: (.*)/m.exec(stderr);
    throw new Error(withRemedy(cause?.[1] ?? message));
  });
}

/** The flags of skeinutl for these variables of the pod. */
export function keyFlags(...variables: string[]): string[] {
  return variables.flatMap((variable) => {
    const flag = variable.replace("ETCD_", "").replaceAll("_", "-").toLowerCase();
    return variable in process.env ? [`--${flag}=${process.env[variable]}`] : [];
  });
}

/** Runs skeinctl against one pod. Credentials come from this pod's ETCDCTL_ variables. */
export async function skeinctl(pod: string, ...args: string[]): Promise<string> {
  return (await run(["skeinctl", ...args], { env: { ETCDCTL_ENDPOINTS: clientUrl(pod) } })).stdout;
}

/** The text at `route` of a pod's status port, or null unless the pod answers 200. */
export function statusOf(pod: string, route: string): Promise<string | null> {
  const signal = AbortSignal.timeout(PROBE_TIMEOUT_MS);
  return fetch(`http://${hostOf(pod)}:${STATUS_PORT}${route}`, { signal })
    .then((response) => (response.ok ? response.text() : null))
    .catch(() => null);
}

/** The pods among `candidates` whose status port answers 200 at `route`. */
async function answering(candidates: string[], route: (pod: string) => string): Promise<string[]> {
  const answers = await Promise.all(candidates.map((pod) => statusOf(pod, route(pod))));
  return candidates.filter((_, at) => answers[at] !== null);
}

/** The pods in which a server runs. The entry script does not answer this route. */
export const runningAmong = (candidates: string[]): Promise<string[]> =>
  answering(candidates, () => "/livez/serializable_read");

/** The pods that can store writes. A ready pod may have a disk that hangs. */
export const healthyAmong = (candidates: string[]): Promise<string[]> =>
  answering(candidates, () => "/health?exclude=NOSPACE");

/** The pods that reach a quorum, and run a voter or any member of a sharded cluster. */
export const readyAmong = (candidates: string[]): Promise<string[]> =>
  answering(candidates, () => "/readyz");

/** The route names the pod, because a stale DNS record can lead to another one. */
export const emptyAmong = (candidates: string[]): Promise<string[]> =>
  answering(candidates, (pod) => `/empty/${hostOf(pod)}`);

/** The pods that claim the turn to join. */
export const claimingAmong = (candidates: string[]): Promise<string[]> =>
  answering(candidates, (pod) => `/claiming/${hostOf(pod)}`);

/** The pods that wait to start a restored cluster. */
export const restoredAmong = (candidates: string[]): Promise<string[]> =>
  answering(candidates, (pod) => `/restored/${hostOf(pod)}`);

/** The flags that name this pod's member and its cluster. By default, it is the only member. */
export function identityFlags(cluster = `${POD}=${peerUrl(POD)}`): string[] {
  return [
    `--name=${POD}`,
    `--initial-advertise-peer-urls=${peerUrl(POD)}`,
    `--initial-cluster=${cluster}`,
    // A new token gives a new cluster id, so members of an earlier cluster are rejected.
    `--initial-cluster-token=${crypto.randomUUID()}`,
  ];
}
