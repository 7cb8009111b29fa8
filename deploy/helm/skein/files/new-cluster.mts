/** How the first pod makes the data directory of a new cluster: empty, or from a backup. */
import { existsSync, mkdtempSync, readdirSync, rmSync, statSync } from "node:fs";
import { basename } from "node:path";
import { commandIn, emptyAmong, identityFlags, log, otherPods, POD, pods } from "./pod.mts";
import { keyFlags, readReplicaPods, run, settings } from "./pod.mts";
import { PRIVATE_URL, withPrivateMember } from "./private-member.mts";
import { readRecord } from "./record.mts";
import { requireNoUnknownFiles } from "./set-aside.mts";
import { Accounts, USERS } from "./users.mts";
import { DATA_DIR, hasMember, hasRestored, listOf, moveAside, moveDurably } from "./volume.mts";
import { occupants, PARTIAL_PREFIX, requireAccess, RESTORED_DIR } from "./volume.mts";

/** The operator's consent to create an empty cluster once, in the place of a lost one. */
export const BOOTSTRAP_FILE = "tmp/bootstrap";

/** What the target of a backup has before its first snapshot. */
const BEFORE_FIRST_BACKUP = /^(lost\+found|catalog.*)$/;

function requireFirstPod(): void {
  if (POD !== pods()[0]) throw new Error(`run this in ${pods()[0]}`);
}

/**
 * The other pods that have not said that their volume is empty. Read replicas count, because one of
 * them may have the last copy of the data.
 */
async function othersWithData(): Promise<string[]> {
  const others = [...otherPods(), ...readReplicaPods()];
  const empty = await emptyAmong(others);
  return others.filter((pod) => !empty.includes(pod));
}

/** @throws Error unless this is the first pod, and the volumes of all pods are empty. */
export async function requireAllEmpty(): Promise<void> {
  requireFirstPod();
  if (hasMember() || hasRestored()) throw new Error("this volume has data");
  requireNoUnknownFiles();
  const unknown = await othersWithData();
  if (unknown.length === 0) return;
  throw new Error(`no quorum, and ${unknown.join(", ")} may have data; see the log of each`);
}

function shardFlags(): string[] {
  const { shards, shardReplicas } = settings();
  return shards > 0 ? [`--shards=${shards}`, `--shard-replicas=${shardReplicas}`] : [];
}

/** What shows that this release has had a cluster, or null. @throws Error if that is unknown. */
async function earlierCluster(): Promise<string | null> {
  const started = (await readRecord())?.started;
  if (started !== undefined) return `this release has had a cluster since ${started}`;
  const { backupTo } = settings();
  if (backupTo === "") return null;
  try {
    await run(["skeinutl", "backup", "list", `--from=${backupTo}`, ...keyFlags("BACKUP_KEY_FILE")]);
    return `${backupTo} has backups of an earlier cluster`;
  } catch (cause) {
    const { message } = cause as Error;
    if (!message.includes("has no backup;")) {
      throw new Error(`cannot tell whether ${backupTo} has backups: ${message}`, { cause });
    }
  }
  const names = existsSync(backupTo) ? readdirSync(backupTo) : [];
  const unknown = names.filter((name) => !BEFORE_FIRST_BACKUP.test(name));
  if (unknown.length === 0) return null;
  return `${backupTo} has files that the chart does not know: ${listOf(unknown)}`;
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
        `To start without the data, run: ${commandIn(POD, "bootstrap")}`,
    );
  }
  log("all volumes are empty: creating a new cluster");
  // The server may have noted peers that remembered it. They are empty now, and wait for this pod.
  if (existsSync(DATA_DIR)) moveAside([basename(DATA_DIR)]);
  if (USERS !== null) {
    await makeDataDir(DATA_DIR, (flags) => prepareLogins([...flags, ...serverFlags]));
  }
  rmSync(BOOTSTRAP_FILE, { force: true });
  return [...identityFlags(), ...shardFlags()];
}

/**
 * Restores `source` beside whatever is on the volume, so that a failure changes nothing. `source`
 * is a snapshot file, or the target of a continuous backup. The other arguments are flags of
 * skeinutl. @throws Error
 */
export async function restore([source, ...args]: readonly string[]): Promise<void> {
  if (source === undefined) throw new Error("name a snapshot file, or the target of a backup");
  requireFirstPod();
  requireAccess();
  // Only `snapshot restore` needs a second flag with this one.
  const hasBump = args.some((arg) => arg.startsWith("--bump-revision"));
  const command =
    statSync(source, { throwIfNoEntry: false })?.isFile() === true
      ? ["snapshot", "restore", source, ...(hasBump ? ["--mark-compacted"] : [])]
      : ["backup", "restore", `--from=${source}`, ...keyFlags("BACKUP_KEY_FILE")];
  const key = keyFlags("ETCD_ENCRYPTION_KEY_FILE", "ETCD_ENCRYPTION_KEY_COMMAND");
  await makeDataDir(RESTORED_DIR, async (flags) => {
    const { stdout, stderr } = await run(["skeinutl", ...command, ...key, ...args, ...flags]);
    process.stderr.write(stderr + stdout);
    await prepareLogins(flags);
  });
  log(`restored ${source}`);
}

/** Restores `restore.from`. @throws Error if that value has been left over from an earlier restore. */
export async function restoreFromValues(): Promise<void> {
  await requireAllEmpty();
  const source = settings().restore;
  if ((await readRecord())?.restore === source.join(" ")) {
    throw new Error(
      "all volumes are empty, but a cluster has already run with this `restore.from`. Bring the " +
        `volumes back. To restore again, run: ${commandIn(POD, `restore ${source.join(" ")}`)}`,
    );
  }
  await restore(source);
}

/** Says what keeps a restored cluster from starting; null if nothing does. */
export async function whyRestoredWaits(): Promise<string | null> {
  // The waiting pod may have started the cluster already.
  const own = occupants().length > 0 ? [POD] : [];
  const occupied = [...own, ...(await othersWithData())];
  if (occupied.length === 0 || !hasRestored()) return null;
  return (
    `the restored cluster starts when all volumes are empty, but ${occupied.join(", ")} may ` +
    `have data. To stop the old members and move their data aside, run:\n` +
    `  for pod in ${occupied.join(" ")}; do ${commandIn("$pod", "set-aside")} || break; done\n` +
    `To keep that data instead, delete ${RESTORED_DIR} in ${POD}`
  );
}

/** Makes the restored directory this pod's member. @throws Error while a pod may have data. */
export async function useRestored(): Promise<void> {
  requireFirstPod();
  const obstacle = await whyRestoredWaits();
  if (obstacle !== null) throw new Error(obstacle);
  install(RESTORED_DIR, DATA_DIR);
  log("starting the restored cluster");
}

/** Renames `dir` to `target`, and sets aside what has that name. */
function install(dir: string, target: string): void {
  if (existsSync(target)) log(`moved ${target} to ${moveAside([basename(target)])}`);
  moveDurably(dir, target);
}

/** The waiting pod acts as soon as it sees `target`, so the directory must appear complete. */
async function makeDataDir(
  target: string,
  fill: (flags: string[]) => Promise<void>,
): Promise<void> {
  const partial = mkdtempSync(PARTIAL_PREFIX);
  try {
    await fill([`--data-dir=${partial}`, ...identityFlags(), ...shardFlags()]);
    install(partial, target);
  } catch (error) {
    rmSync(partial, { recursive: true, force: true });
    // A message that differs each time would be logged each time.
    throw new Error((error as Error).message.replaceAll(partial, target), { cause: error });
  }
}

/**
 * Runs the member on loopback. With `auth.enabled`, it then requires a login, so that no client
 * finds it open. @throws Error if it does not start, or if the pods could not log in.
 */
async function prepareLogins(flags: readonly string[]): Promise<void> {
  const accounts = new Accounts(PRIVATE_URL);
  await withPrivateMember({ flags }, async () => {
    if (USERS !== null && !(await accounts.isEnabled())) await accounts.enable();
    // With TLS, a certificate identifies root.
    if (!settings().tls) await accounts.requireRoot();
  });
}
