/**
 * The entry script of the chart's pods. It decides whether a pod restarts its member, joins the
 * cluster or creates it, and then replaces itself with the server.
 *
 *   entry.mts start FLAGS            the command of a pod
 *   entry.mts finish                 runs beside the server: promotion, record and users
 *   entry.mts shrink REPLICAS        a Helm hook; removes surplus read replicas and voters
 *   entry.mts await-auth             a Helm hook; ends when the logins match the values
 *   entry.mts rejoin                 lets a pod with an empty volume replace its member
 *   entry.mts restore SOURCE FLAGS   in the first pod; prepares a cluster from a backup
 *   entry.mts set-aside              frees the volume, by moving its files into a directory
 *   entry.mts snapshot DIR           makes a snapshot from a data directory of another chart
 *   entry.mts bootstrap              in the first pod; allows an empty cluster after a lost one
 *   entry.mts trust                  starts a member whose cluster the other pods cannot confirm
 *
 * Invariant: a pod serves no other cluster than that of its release.
 * Invariant: only the first pod creates a cluster, and only after every other pod has said that
 * its volume is empty. A pod that does not answer may have data.
 * Invariant: an empty volume never takes over a member id. The pod joins as a new learner.
 * Invariant: a voter or a cluster that has run is replaced only with the operator's consent.
 * Invariant: a voter's data counts as removed only if its own server says so. Another pod may have
 * an old or a foreign volume.
 * Invariant: a read replica is never promoted, and never counts as a voter.
 * Invariant: data is set aside for a restore only after that restore has succeeded.
 */
import { existsSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:http";
import { basename } from "node:path";
import { applyUsers, awaitAuth, openStoreRefusal } from "./enable-auth.mts";
import { ownIdentity, reportedCluster, requireOwnCluster, TRUST_FILE } from "./identity.mts";
import { adoptOnlyMember, join, promote, REJOIN_FILE, shrink } from "./membership.mts";
import {
  isMissingFromCluster,
  removeAbandonedReplicas,
  shrinkReadReplicas,
} from "./membership.mts";
import { warnOfAbsentVoters } from "./membership.mts";
import { bootstrap, BOOTSTRAP_FILE, requireAllEmpty, restore } from "./new-cluster.mts";
import { restoreFromValues, useRestored, whyRestoredWaits } from "./new-cluster.mts";
import { clientUrl, identityFlags, log, otherPods, POD, pods, readyAmong } from "./pod.mts";
import { hostOf, isVoterPod, readReplicaPods, retry, scheme, settings } from "./pod.mts";
import { commandIn, STATUS_PORT } from "./pod.mts";
import { learnerFlags } from "./read-replicas.mts";
import { recordStart } from "./record.mts";
import { answerSetAside, REQUEST_SIGNAL, requestSetAside } from "./set-aside.mts";
import { requireNoUnknownFiles } from "./set-aside.mts";
import { snapshotOf } from "./take-over.mts";
import { Turn } from "./turn.mts";
import { DATA_DIR, hasMember, hasRestored, isEmpty, moveAside, requireAccess } from "./volume.mts";

/** Exists once this pod has run a member of the cluster. It outlives the container, but not the pod. */
const STARTED_FILE = "tmp/started";
/** Exists if the server has last ended by itself and without an error, as a removed member does. */
const REMOVED_FILE = `${DATA_DIR}/skein-removed`;
const LISTEN_HOST = process.env["LISTEN_HOST"] ?? "0.0.0.0";
/**
 * Process 1 of the container. Unlike Node, a shell reaps every process that ends. It passes signals
 * to the server, and ends with the server's exit code, or with 0 after SIGTERM. The loop is needed
 * because a signal interrupts `wait`.
 *
 * For `set-aside`, it stops the server and becomes the entry script again. Its first argument is
 * the number of flags that the entry script has added.
 */
const SUPERVISOR = `
  added=$1; shift
  node config/entry.mts finish & helper=$!
  skein "$@" & server=$!
  trap 'next=exit; kill -TERM $server' TERM INT
  trap 'kill -HUP $server' HUP
  trap 'test -n "$next" || { next=start; kill -TERM $server; }' USR2
  next=
  while wait $server; code=$?; kill -0 $server 2>/dev/null; do :; done
  test -n "$next" || test $code != 0 || : > ${REMOVED_FILE}
  test "$next" = start || exit $((code == 143 ? 0 : code))
  kill -KILL $helper 2>/dev/null; wait $helper
  shift $added
  exec node config/entry.mts start "$@"`;

function existingFlags(cluster?: string): string[] {
  return ["--initial-cluster-state=existing", ...identityFlags(cluster)];
}

function requireWanted(): void {
  if (pods().includes(POD) || readReplicaPods().includes(POD)) return;
  const value = isVoterPod(POD) ? "replicas" : "readReplicas";
  throw new Error(`this pod is beyond \`${value}\`; scale with Helm`);
}

function requireUsable(): void {
  if (settings().paused.includes(POD)) throw new Error("this pod is listed in `paused`");
  requireAccess();
}

/** Frees the volume of a removed member, so that the pod can join again. */
function setRemovedAside(): void {
  if (!hasMember()) return;
  requireWanted();
  // A scale-down removes the member before it deletes the pod. That pod must not join again.
  if (existsSync(STARTED_FILE)) throw new Error("removed; delete this pod to join again");
  log(`moved the data of the removed member to ${moveAside([basename(DATA_DIR)])}`);
}

/** One attempt to find the cluster for a pod without a member. Returns server flags. */
async function findCluster(extraFlags: string[], turn: Turn): Promise<string[]> {
  requireWanted();
  requireUsable();
  // The operator has put the data back.
  if (hasMember()) {
    const own = await ownIdentity();
    if (own !== undefined) await requireOwnCluster(own.clusterId);
    return existingFlags();
  }
  if (!hasRestored()) {
    requireNoUnknownFiles();
    const [via] = await readyAmong(otherPods());
    if (via !== undefined) return existingFlags(await join(via, turn));
    const first = pods()[0];
    if (POD !== first) throw new Error(`no other pod has a quorum; see the log of ${first}`);
    if (settings().restore.length === 0) return bootstrap(extraFlags);
    await restoreFromValues();
  }
  await useRestored();
  return existingFlags();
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

/** Answers the liveness probe and the other pods until the server takes over the port. */
function serveStatus(turn: Turn, clusterId: () => string | undefined): Server {
  return createServer(({ url = "" }, response) => {
    const host = hostOf(POD);
    const body = url === `/cluster/${host}` ? reportedCluster(clusterId()) : undefined;
    const isTrue =
      body !== undefined ||
      url === "/livez" ||
      (url === `/empty/${host}` && isEmpty()) ||
      (url === `/claiming/${host}` && turn.isClaimed) ||
      (url === `/restored/${host}` && hasRestored());
    response.writeHead(isTrue ? 200 : 503, { connection: "close" }).end(body);
  }).listen(STATUS_PORT, LISTEN_HOST);
}

/** Waits until this pod may start a member, and returns the flags that name its cluster. */
async function chooseCluster(extraFlags: string[]): Promise<string[]> {
  // An ordinary restart serves no status, or the startup probe would pass before the server runs.
  let status: Server | undefined;
  let clusterId: string | undefined;
  const turn = new Turn(POD, isVoterPod(POD));
  const isUnlisted = await retry(async () => {
    try {
      requireUsable();
      if (!hasMember()) return false;
      // A read replica starts only as a listed member of a cluster that is serving.
      clusterId = isVoterPod(POD) ? (await ownIdentity())?.clusterId : undefined;
      if (clusterId !== undefined) await requireOwnCluster(clusterId);
      return await isMissingFromCluster();
    } catch (error) {
      status ??= serveStatus(turn, () => clusterId);
      throw error;
    }
  });
  if (isUnlisted && isVoterPod(POD) && !existsSync(REMOVED_FILE)) {
    log(
      "another pod has a cluster without this pod's member. The member starts, and ends if it was " +
        "removed. If it does not end, one of the two pods has an old volume. " +
        `If it is this one, run: ${commandIn(POD, "set-aside")}`,
    );
    return existingFlags();
  }
  let flags = existingFlags();
  if (isUnlisted || !hasMember()) {
    status ??= serveStatus(turn, () => clusterId);
    if (isUnlisted) await retry(setRemovedAside);
    flags = await retry(() => turn.attempt(() => findCluster(extraFlags, turn)));
  }
  writeFileSync(STARTED_FILE, "");
  return flags;
}

async function start(extraFlags: string[]): Promise<void> {
  process.on(REQUEST_SIGNAL, answerSetAside);
  answerSetAside();
  const cluster = await chooseCluster(extraFlags);
  for (const file of [REMOVED_FILE, TRUST_FILE]) rmSync(file, { force: true });
  const flags = [
    `--data-dir=${DATA_DIR}`,
    `--listen-client-urls=${scheme()}://${LISTEN_HOST}:2379`,
    `--listen-peer-urls=${scheme()}://${LISTEN_HOST}:2380`,
    `--listen-metrics-urls=http://${LISTEN_HOST}:${STATUS_PORT}`,
    `--advertise-client-urls=${clientUrl(POD)}`,
    ...cluster,
    ...learnerFlags(!isVoterPod(POD), process.env),
    ...(settings().tls ? tlsFlags() : []),
  ];
  const args = [String(flags.length), ...flags, ...extraFlags];
  const env = { ...process.env, ...openStoreRefusal() };
  process.execve!("/bin/sh", ["sh", "-c", SUPERVISOR, "sh", ...args], env);
}

async function finish(): Promise<void> {
  if (!isVoterPod(POD)) return;
  await promote();
  await retry(async () => {
    if ((await readyAmong([POD])).length === 0) throw new Error("this pod is not ready yet");
  });
  const tidyMembers = retry(removeAbandonedReplicas).then(() => retry(adoptOnlyMember));
  const record = retry(async () => recordStart((await ownIdentity())?.clusterId));
  await Promise.all([record, applyUsers(), tidyMembers, retry(warnOfAbsentVoters)]);
}

// Process 1 of a container has no default signal handlers.
process.on("SIGTERM", () => process.exit(1));
const COMMANDS: Record<string, (args: string[]) => Promise<void>> = {
  start,
  finish,
  "await-auth": awaitAuth,
  "set-aside": requestSetAside,
  snapshot: snapshotOf,
  async restore(args) {
    await restore(args);
    log(
      (await whyRestoredWaits()) ?? "the restored cluster starts; the pod's log shows the progress",
    );
  },
  async shrink([replicas = ""]) {
    if (!/^[1-9]\d*$/.test(replicas)) throw new Error("shrink needs the number of pods to keep");
    await shrinkReadReplicas();
    await shrink(Number(replicas));
  },
  async rejoin() {
    if (hasMember()) throw new Error("this volume has data, so the pod keeps its member");
    requireNoUnknownFiles();
    writeFileSync(REJOIN_FILE, "");
    log("this pod may now replace its member; its log shows the progress");
  },
  async trust() {
    writeFileSync(TRUST_FILE, "");
    log("this pod may now start its member, unless another cluster is serving; see its log");
  },
  async bootstrap() {
    await requireAllEmpty();
    writeFileSync(BOOTSTRAP_FILE, "");
    log("this pod may now create an empty cluster; its log shows the progress");
  },
};
const [command = "", ...args] = process.argv.slice(2);
try {
  if (!Object.hasOwn(COMMANDS, command)) {
    throw new Error(
      "usage: entry.mts rejoin|trust|bootstrap|set-aside|restore SOURCE|snapshot DIR",
    );
  }
  await COMMANDS[command]!(args);
} catch (error) {
  log((error as Error).message);
  process.exit(1);
}
