// Repairs a member whose log is intact. It keeps its id, log, term and vote.

import { trimAscii } from "../../base/text.ts";
import { assert } from "../../base/assert.ts";
import { BOOTSTRAP_TERM } from "../../consensus/group/term-history.ts";
import { sendRequest } from "../../consensus/transport/http-client.ts";
import { HISTORY_FIELD } from "../../consensus/transport/identity.ts";
import {
  BODY_BYTES_FIELD,
  type ReceivedSnapshot,
  SnapshotReceiver,
} from "../../consensus/transport/snapshot-receiver.ts";
import type { DiskError } from "../../platform/disk.ts";
import { POLL_MS } from "../../platform/sched/retry.ts";
import { ConfChangeType } from "../../raft/conf-change.ts";
import { decodeV1 } from "../../raft/conf-change-codec.ts";
import { EntryType, type HardState, NONE } from "../../raft/types.ts";
import { SNAPSHOT_REQUEST_PATH } from "../../service/maintenance/hash-messages.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import { type ClusterMember, decodeMemberContext } from "../../state/membership/membership.ts";
import { SnapDirectory } from "../../storage/snap/snap-directory.ts";
import { SnapError } from "../../storage/snap/snap-error.ts";
import { decodeV2Tree } from "../../storage/snap/v2-decode.ts";
import {
  decodeMetadata,
  lastDurableSnapshot,
  type OpenedWal,
  openingWal,
  type StartChoice,
  walExists,
  type WalSnapshot,
} from "../../storage/wal/wal.ts";
import { readJoining } from "../../replica/bootstrap/joining.ts";
import { verifyingSnapshot } from "../../replica/snapshot/verify-snapshot.ts";
import { DamageError } from "../../replica/start-error.ts";
import { saveHistory } from "../../replica/storage/history-file.ts";
import { reasonOf, setDatabaseAside } from "../../replica/repair/damage.ts";
import { type Contacts, findMajority, type RepairContext, RepairRefused } from "./find-majority.ts";
import { Marks } from "../../storage/marks.ts";
import type { Steps } from "../../replica/repair/routine.ts";
import { errorReply } from "../../wire/http1/reply.ts";
import { isDonor } from "../../replica/repair/member-hashes.ts";

/**
 * How many transfers may fail before the member gives up. Before each transfer, it compares the
 * hashes again and chooses a donor, which is the member that sends its database.
 */
const TRANSFERS_MAX = 5;
/** The donor must begin to send within this many election timeouts. */
const BEGIN_ELECTIONS = 2;

/** The open and locked log of the damaged member. */
interface OwnLog extends OpenedWal {
  readonly memberId: bigint;
  readonly clusterId: bigint;
  readonly hardState: HardState;
  readonly snapshot: WalSnapshot;
  /** The error of a failed write, if any. */
  readonly failures: readonly DiskError[];
}

/**
 * Fetches a database from a healthy majority, and leaves it as an installed Raft snapshot for the
 * next `openingStorage`. Changes no file before the new database is verified.
 * @throws RepairRefused, DiskError; WalError or DamageError if the log is damaged too.
 */
export function* replaceDatabase(context: RepairContext): Steps<void> {
  const { platform, config, routine } = context;
  const log = yield* openOwnLog(context);
  try {
    const contacts = contactsOf(context, log);
    for (let attempt = 0; ; attempt += 1) {
      const { majority } = yield* findMajority(context, contacts, ({ id }) => id === log.memberId);
      // The leader comes first, because it retains the entries that follow its snapshot.
      const donors = majority
        .filter(isDonor)
        .sort((a, b) => Number(b.reporter!.isLeader) - Number(a.reporter!.isLeader));
      const { member: donor } = donors[Math.floor(attempt / 2) % donors.length]!;
      const fields = { "remote-peer-id": donor.id.toString(16) };
      platform.logger.log("info", "fetching a database from a healthy member", fields);
      const received = yield* fetchSnapshot(context, log, donor);
      if (typeof received !== "string") return yield* install(context, log, received);
      if (attempt + 1 === TRANSFERS_MAX) throw new RepairRefused(received);
      platform.logger.log("warn", "failed to fetch a database", { ...fields, error: received });
      yield* routine.sleep(2 * config.electionTimeoutMs);
    }
  } finally {
    yield* routine.wait((done) => log.wal.close(done));
  }
}

/** Opens the log at its newest snapshot, as if the database were there. */
function* openOwnLog(context: RepairContext): Steps<OwnLog> {
  const { platform, config, routine } = context;
  const { disk, clock } = platform;
  const { walDir: dir, unsafeNoFsync, snapshotCount: snapshotEntries } = config;
  const lost = new DamageError("log", `the log in ${dir} is incomplete`, "");
  const snapshot = walExists({ disk, dir }) ? lastDurableSnapshot({ disk, dir }) : undefined;
  if (snapshot === undefined) throw lost;
  const failures: DiskError[] = [];
  const events = { onDurable: () => {}, onFailure: (error: DiskError) => failures.push(error) };
  const options = { disk, clock, dir, commitIsDurable: !unsafeNoFsync, ...events };
  const choice: StartChoice = {
    appliedIndex: snapshot.index,
    snapshotEntries,
    choose: () => snapshot,
    *checking({ metadata, entries }) {
      // The only member has to recover its data from these files, so they must stay as they are.
      const { nodeId: memberId, clusterId } = decodeMetadata(metadata);
      const { urls } = contactsOf(context, { memberId, clusterId, snapshot, entries });
      const isAlone = urls.length === 0 && config.initialCluster.length <= 1;
      if (isAlone) throw new RepairRefused("no other member is known");
      yield;
    },
  };
  const opened = yield* routine.sliced(openingWal(options, choice));
  const { hardState, lastEntryIndex, wal } = opened;
  // A log that has never seen a leader may come from a restore. This member id may have voted
  // before that restore, so such a log counts as lost.
  if (
    hardState === null ||
    hardState.term === BOOTSTRAP_TERM ||
    hardState.commit > lastEntryIndex
  ) {
    yield* routine.wait((done) => wal.close(done));
    throw lost;
  }
  const { nodeId: memberId, clusterId } = decodeMetadata(opened.metadata);
  return { ...opened, hardState, memberId, clusterId, snapshot, failures };
}

/** The other members according to the log. Their URLs may come from any file or flag. */
function contactsOf(
  { platform, config }: RepairContext,
  log: Pick<OwnLog, "memberId" | "clusterId" | "snapshot" | "entries">,
): Contacts {
  const { confState } = log.snapshot;
  const joined = readJoining(platform.disk, config.dataDir)?.members ?? [];
  const ids = new Set([...(confState?.voters ?? []), ...(confState?.learners ?? [])]);
  for (const { id } of joined) ids.add(id);
  const known = [...joined, ...snapFileMembers(platform.disk, config.dataDir)];
  for (const { type, data } of log.entries) {
    if (type !== EntryType.confChange) continue;
    const change = decodeV1(data);
    const member = decodeMemberContext(change.context);
    if (change.type === ConfChangeType.removeNode) ids.delete(change.nodeId);
    else if (member !== null) {
      ids.add(member.id);
      known.push(member);
    }
  }
  ids.delete(log.memberId);
  const named = config.initialCluster.filter(({ name }) => name !== config.name);
  const urls = [...known.filter(({ id }) => ids.has(id)), ...named].flatMap((m) => m.peerUrls);
  return { clusterId: log.clusterId, urls: ids.size === 0 ? [] : [...new Set(urls)], ids };
}

/** The members in the newest readable `.snap` file. */
export function snapFileMembers(
  disk: RepairContext["platform"]["disk"],
  dataDir: string,
): readonly ClusterMember[] {
  try {
    const snapshot = new SnapDirectory(disk, `${dataDir}/member/snap`).peekNewest(() => true);
    return snapshot === null ? [] : decodeV2Tree(snapshot.data).members;
  } catch (error) {
    if (error instanceof SnapError) return [];
    throw error;
  }
}

/** Asks `donor` to send a Raft snapshot to this member's peer URL. Returns it, or the problem. */
function* fetchSnapshot(
  context: RepairContext,
  log: OwnLog,
  donor: ClusterMember,
): Steps<ReceivedSnapshot | string> {
  const { platform, routine, peerPort } = context;
  try {
    const { result, reply } = yield* receive(context, log, donor);
    if (typeof result === "string") return result;
    const problem = yield* routine.sliced(checking(context, log, result));
    reply(problem === null ? 204 : 400);
    if (problem === null) return result;
    platform.disk.unlinkSync(result.path);
    return problem;
  } finally {
    peerPort.detach();
  }
}

interface Transfer {
  readonly result: ReceivedSnapshot | string;
  readonly reply: (status: number) => void;
}

function receive(
  { platform: { disk, random }, config, routine, peerPort, past }: RepairContext,
  { memberId, clusterId }: OwnLog,
  donor: ClusterMember,
): Steps<Transfer> {
  return routine.request<Transfer>((platform, done) => {
    let hasBegun = false;
    const fail = (result: string): void => {
      if (!hasBegun) done({ result, reply: () => {} });
    };
    peerPort.attach(({ request: { target, headers }, reply }, connection) => {
      const isExpected =
        target === "/raft/snapshot" &&
        headers.get("x-server-from") === donor.id.toString(16) &&
        headers.get("x-etcd-cluster-id") === clusterId.toString(16);
      if (hasBegun || !isExpected) {
        reply(errorReply(503, "this member is being repaired"));
        return { onBody: () => {}, onEnd: () => {} };
      }
      hasBegun = true;
      const receiver = new SnapshotReceiver({
        disk,
        dir: `${config.dataDir}/member/snap`,
        serial: random.uint32(),
        connection,
        bodyBytes: Number(headers.get(BODY_BYTES_FIELD) ?? 0),
        onDone: (got) => {
          const history = headers.get(HISTORY_FIELD);
          const result = typeof got === "string" ? got : { ...got, history };
          done({ result, reply: (status) => reply({ status, headers: [], body: "" }) });
        },
      });
      connection.onClose = () => receiver.abort();
      return receiver;
    });
    const request = {
      url: donor.peerUrls[random.uint32() % donor.peerUrls.length]!,
      method: "POST",
      path: SNAPSHOT_REQUEST_PATH,
      fields: [
        ["X-Server-From", memberId.toString(16)],
        ["X-Etcd-Cluster-ID", clusterId.toString(16)],
        [HISTORY_FIELD, String(past.history)],
      ],
      timeoutMs: proposalTimeoutMs(config.electionTimeoutMs),
    } as const;
    sendRequest(platform, request, (answer) => {
      const waitMs = BEGIN_ELECTIONS * config.electionTimeoutMs;
      if (answer === null) fail("the member did not answer");
      else if (answer.status !== 204) fail(trimAscii(new TextDecoder().decode(answer.body)));
      else platform.clock.startTimer(waitMs, () => fail("the member sent nothing"));
    });
  });
}

/** Returns why `received` must not be installed, or null. */
function* checking(
  { platform }: RepairContext,
  { memberId, hardState }: OwnLog,
  received: ReceivedSnapshot,
): Generator<undefined, string | null> {
  const { to, snapshot } = received.message;
  const { index, confState } = snapshot!.metadata;
  const isListed = [...confState.voters, ...confState.learners].includes(memberId);
  if (to !== memberId || !isListed) return "the snapshot is not meant for this member";
  if (index < hardState.commit) return "the snapshot lacks entries that are committed here";
  try {
    yield* verifyingSnapshot(platform.disk, received);
    return null;
  } catch (error) {
    return reasonOf(error as Error);
  }
}

/**
 * Writes the same files and records as `SnapshotTransfer.install`, in the same order. If the log
 * contains the snapshot's last entry, the later entries stay, because this member may have
 * acknowledged them. Otherwise none of the later entries can be committed (Raft paper, section 7).
 */
function* install(
  context: RepairContext,
  log: OwnLog,
  { message, path, history = "" }: ReceivedSnapshot,
): Steps<void> {
  const { platform, config, routine } = context;
  const { disk } = platform;
  const { wal, hardState, entries } = log;
  const { data, metadata } = message.snapshot!;
  const marks = new Marks(disk, config.dataDir);
  assert(metadata.index >= hardState.commit, "repair: the new database lacks committed entries");
  // After a crash from here on, the mark makes the next start repeat the repair. That start must
  // not rebuild a database from a log in which the snapshot is only partly recorded.
  if (!marks.has("needs-repair")) marks.set("needs-repair", "database\na repair was cut off\n");
  setDatabaseAside(disk, config.dataDir);
  saveHistory({ disk, dataDir: config.dataDir }, history, "received");
  const files = new SnapDirectory(disk, `${config.dataDir}/member/snap`);
  disk.renameSync(path, files.databasePath(metadata.index));
  const error = yield* routine.wait((done) => files.save({ ...metadata, data }, done));
  if (error !== null) throw error;
  // A vote belongs to its term. This member cannot have voted in a later term than it recorded.
  const term = Math.max(hardState.term, entries.at(-1)?.term ?? 0, metadata.term);
  const kept = { ...hardState, term, vote: term === hardState.term ? hardState.vote : NONE };
  // Both hard states are values in memory, and the donor's term can only raise the term.
  const keepsVote = kept.term === hardState.term && kept.vote === hardState.vote;
  assert(keepsVote || kept.term > hardState.term, "repair: the member forgets its term or vote");
  wal.save(kept, []);
  yield* durable(context, log, wal.saveSnapshot(metadata));
  yield* durable(context, log, wal.saveCommit({ ...kept, commit: metadata.index }));
  // Nothing else writes to this WAL, and `durable` throws after a disk error.
  assert(wal.durableTicket() >= wal.lastTicket(), "repair: it ends before its records are synced");
  marks.clear("needs-repair");
}

function* durable(
  { routine }: RepairContext,
  { wal, failures }: OwnLog,
  ticket: number,
): Steps<void> {
  wal.flush();
  while (wal.durableTicket() < ticket) {
    if (failures.length > 0) throw failures[0];
    yield* routine.sleep(POLL_MS.disk);
  }
}
