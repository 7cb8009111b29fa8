/** How the first pod makes the data directory of a new cluster: empty, or from a backup. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, renameSync, rmSync, statSync } from "node:fs";
import {
  DATA_DIR,
  emptyAmong,
  hasData,
  identityFlags,
  log,
  otherPods,
  POD,
  pods,
  retry,
  run,
  settings,
} from "./pod.mts";
import { recordedStart } from "./record.mts";
import { Accounts, USERS } from "./users.mts";

/** The operator's consent to create an empty cluster once, in the place of a lost one. */
export const BOOTSTRAP_FILE = "tmp/bootstrap";
/** Only this pod can reach the member here, while authentication is still disabled. */
const PRIVATE_URL = "http://127.0.0.1:2378";
/** As `backup restore` does by default. Without them, clients with caches can miss changes. */
const BUMP_FLAGS = ["--bump-revision=1000000000", "--mark-compacted"];

/** @throws Error unless this is the first pod, and the volumes of all pods are empty. */
export async function requireAllEmpty(): Promise<void> {
  if (POD !== pods()[0]) throw new Error(`run this in ${pods()[0]}`);
  if (hasData()) {
    throw new Error(
      "this volume has data; copy the volumes of all pods, and then give the pods empty ones",
    );
  }
  const others = otherPods();
  const empty = await emptyAmong(others);
  const unknown = others.filter((pod) => !empty.includes(pod));
  if (unknown.length > 0) throw new Error(`no quorum, and ${unknown.join(", ")} may have data`);
}

function shardFlags(): string[] {
  const { shards, shardReplicas } = settings();
  return shards > 0 ? [`--shards=${shards}`, `--shard-replicas=${shardReplicas}`] : [];
}

/** The flags of skeinutl for these variables of the pod. */
function keyFlags(...variables: string[]): string[] {
  return variables.flatMap((variable) => {
    const flag = variable.replace("ETCD_", "").replaceAll("_", "-").toLowerCase();
    return variable in process.env ? [`--${flag}=${process.env[variable]}`] : [];
  });
}

/** What shows that this release has had a cluster, or null. @throws Error if that is unknown. */
async function earlierCluster(): Promise<string | null> {
  const started = await recordedStart();
  if (started !== undefined) return `this release has had a cluster since ${started}`;
  const { backupTo } = settings();
  if (backupTo === "") return null;
  try {
    await run(["skeinutl", "backup", "list", `--from=${backupTo}`, ...keyFlags("BACKUP_KEY_FILE")]);
    return `${backupTo} has backups of an earlier cluster`;
  } catch (cause) {
    const { message } = cause as Error;
    if (message.includes("has no backup;")) return null;
    throw new Error(`cannot tell whether ${backupTo} has backups: ${message}`, { cause });
  }
}

/**
 * Prepares an empty cluster, and returns the flags that complete it. `serverFlags` are the
 * operator's. @throws Error if the cluster would take the place of an earlier one.
 */
export async function bootstrap(serverFlags: readonly string[]): Promise<string[]> {
  const isForced = existsSync(BOOTSTRAP_FILE);
  if (!isForced && !settings().bootstrap) throw new Error("no quorum, and `bootstrap` is false");
  await requireAllEmpty();
  const evidence = isForced ? null : await earlierCluster();
  if (evidence !== null) {
    throw new Error(
      `all volumes are empty, but ${evidence}. Bring the volumes back, or set \`restore.from\`. ` +
        `To start without the data, run: kubectl exec ${POD} -- node config/entry.mts bootstrap`,
    );
  }
  log("all volumes are empty: creating a new cluster");
  if (USERS !== null) await makeDataDir((flags) => enableAuth([...flags, ...serverFlags]));
  rmSync(BOOTSTRAP_FILE, { force: true });
  return [...identityFlags(), ...shardFlags()];
}

/**
 * Restores from `source`: a snapshot file, or the target of a continuous backup. The other
 * arguments are flags of skeinutl. @throws Error
 */
export async function restore([source, ...args]: readonly string[]): Promise<void> {
  if (source === undefined) throw new Error("name a snapshot file, or the target of a backup");
  await requireAllEmpty();
  const command =
    statSync(source, { throwIfNoEntry: false })?.isFile() === true
      ? ["snapshot", "restore", source, ...BUMP_FLAGS]
      : ["backup", "restore", `--from=${source}`, ...keyFlags("BACKUP_KEY_FILE")];
  const key = keyFlags("ETCD_ENCRYPTION_KEY_FILE", "ETCD_ENCRYPTION_KEY_COMMAND");
  await makeDataDir(async (flags) => {
    const { stdout, stderr } = await run(["skeinutl", ...command, ...key, ...args, ...flags]);
    process.stderr.write(stderr + stdout);
    // The backup may be of a cluster without authentication.
    if (USERS !== null) await enableAuth(flags);
  });
  log(`restored the cluster from ${source}`);
}

/** The waiting pod starts as soon as it sees data, so the directory must appear complete. */
async function makeDataDir(fill: (flags: string[]) => Promise<void>): Promise<void> {
  const partial = mkdtempSync("data/partial-");
  try {
    await fill([`--data-dir=${partial}`, ...identityFlags(), ...shardFlags()]);
    renameSync(partial, DATA_DIR);
  } catch (error) {
    rmSync(partial, { recursive: true });
    // A message that differs each time would be logged each time.
    throw new Error((error as Error).message.replaceAll(partial, DATA_DIR), { cause: error });
  }
}

/** Runs the member on loopback until it requires a login, so that no client finds it open. */
async function enableAuth(flags: readonly string[]): Promise<void> {
  const urls = [
    `--listen-client-urls=${PRIVATE_URL}`,
    `--advertise-client-urls=${PRIVATE_URL}`,
    "--listen-peer-urls=http://127.0.0.1:0",
  ];
  const server = spawn("skein", [...flags, ...urls], { stdio: "inherit" });
  const exited = once(server, "exit");
  const accounts = new Accounts(PRIVATE_URL);
  const isEnabled = await retry(async () => {
    if ((server.exitCode ?? server.signalCode) !== null) return false;
    if (!(await accounts.isEnabled())) await accounts.enable();
    return true;
  });
  server.kill();
  await exited;
  if (!isEnabled) throw new Error("the member has stopped; the log above says why");
}
