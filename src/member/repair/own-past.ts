// A damaged member may have the only copy of writes that a majority has lost. So each repair
// compares what the member's intact records prove committed with the history of the majority.

import type { Sliced } from "../../base/sliced.ts";
import { TermHistory } from "../../consensus/group/term-history.ts";
import { sendRequest } from "../../consensus/transport/http-client.ts";
import { identityFields, votersText } from "../../consensus/transport/identity.ts";
import type { Disk } from "../../platform/disk.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import { readJoining } from "../../replica/bootstrap/joining.ts";
import type { MemberConfig } from "../../replica/config.ts";
import { Marks } from "../../storage/marks.ts";
import type { Routine, Steps } from "../../replica/repair/routine.ts";
import { forkRemedy, StartError } from "../../replica/start-error.ts";
import { readHistory } from "../../replica/storage/history-file.ts";
import type { Reporter } from "../../service/maintenance/hash-messages.ts";
import { EMULATED_VERSION } from "../../state/membership/emulated-version.ts";
import type { ClusterMember } from "../../state/membership/membership.ts";
import { BoltError } from "../../storage/bolt/pages/error.ts";
import { RECOVER_REMEDY } from "../../storage/damage-remedy.ts";
import { CountedPages } from "../../storage/restore/counted-pages.ts";
import { ReadOnlyBackend } from "../../storage/restore/read-only-backend.ts";
import { readConsistentIndex } from "../../storage/schema/consistent-index.ts";
import { SchemaError } from "../../storage/schema/error.ts";
import { readMembers } from "../../storage/schema/members.ts";
import { CommittedTerms } from "./committed-terms.ts";

/** A change of the leader can swallow the alarm, so the history is presented this often. */
const PRESENTATIONS = 3;

/** What the intact parts of a member's files prove. */
export interface OwnPast {
  /** Only committed entries count, because any leader may replace the others. */
  readonly history: TermHistory;
  /** Null if neither the log nor the database names this member. */
  readonly memberId: bigint | null;
  /** The members in the database; none if it is lost. */
  readonly members: readonly ClusterMember[];
}

/** The member that compares its past with that of its peers. */
export interface PastContext {
  readonly platform: ProcessPlatform;
  readonly config: MemberConfig;
  readonly routine: Routine;
  /** What this member's files proved before the repair began. */
  readonly past: OwnPast;
}

/** Reads the WAL, the database and `member/history`, and changes no file. @throws DiskError. */
export function* readingPast(disk: Disk, config: MemberConfig): Sliced<OwnPast> {
  const { dataDir, walDir } = config;
  const terms = new CommittedTerms();
  yield* terms.reading(disk, walDir);
  const path = `${dataDir}/member/snap/db`;
  terms.addApplied(readIntact(disk, path, readConsistentIndex) ?? { term: 0, index: 0 });
  const history = TermHistory.join(terms.spans(), readHistory(disk, dataDir));
  const members = readIntact(disk, path, readMembers) ?? [];
  // The database of a member that has just joined may still list its predecessor.
  const storedId = joiningId(disk, dataDir) ?? memberAt(config, members)?.id;
  return { history, memberId: terms.memberId ?? storedId ?? null, members };
}

/** Null also for a file that a crash has cut short. A resumed rejoin writes it again. */
function joiningId(disk: Disk, dataDir: string): bigint | null {
  try {
    return readJoining(disk, dataDir)?.memberId ?? null;
  } catch (error) {
    if (error instanceof StartError) return null;
    throw error;
  }
}

function memberAt(config: MemberConfig, members: readonly ClusterMember[]) {
  const ownUrls = config.initialAdvertisePeerUrls.map(({ text }) => text);
  return members.find(({ peerUrls }) => peerUrls.some((url) => ownUrls.includes(url)));
}

/** Reads a part of a database; null if the file is missing, or that part is damaged. */
function readIntact<T>(disk: Disk, path: string, read: (from: ReadOnlyBackend) => T): T | null {
  if (!disk.existsSync(path)) return null;
  const file = disk.openSync(path, {});
  try {
    return read(new ReadOnlyBackend(new CountedPages(disk, file, path)));
  } catch (error) {
    if (error instanceof BoltError || error instanceof SchemaError) return null;
    throw error;
  } finally {
    disk.closeSync(file);
  }
}

/**
 * Ends the repair if `reporter` lacks an entry that this member has committed. It has answered
 * after a read index, so it cannot merely be behind. `members` are those of its cluster.
 * @throws StartError, DiskError.
 */
export function* requireSameHistory(
  context: PastContext,
  members: readonly ClusterMember[],
  reporter: Reporter,
): Steps<void> {
  const { platform, config, past } = context;
  const marks = new Marks(platform.disk, config.dataDir);
  const theirs = TermHistory.parse(reporter.history);
  const theirEnd = theirs.lastElectedIndex;
  const isAhead = theirEnd > 0 && past.history.lastElectedIndex > theirEnd;
  const isForked = isAhead || past.history.hasForkedFrom(theirs);
  // Later writes and elections can hide a fork. So a dispute ends only with a majority that is
  // provably another one, as after its members have got their right directories back.
  const disputed = marks.has("disputed") ? TermHistory.parse(marks.read("disputed")) : null;
  if (!isForked && (disputed?.hasForkedFrom(theirs) ?? true)) return marks.clear("disputed");
  if (disputed === null) marks.set("disputed", reporter.history);
  const fields = { "remote-peer-id": reporter.id.toString(16), remedy: forkRemedy(config) };
  platform.logger.log("error", "refusing a member whose data has another history", fields);
  yield* presentHistory(context, members, reporter.clusterId);
  throw new StartError(
    "this member is damaged, and is not repaired: its data has another history than that of its " +
      "peers",
    `${forkRemedy(config)} If you choose this member's side, the others do not count as ` +
      `healthy. ${RECOVER_REMEDY}`,
  );
}

/** Shows this member's history as its streams would. The peers' `ForkGuard` raises the alarm. */
function* presentHistory(
  { config, routine, past }: PastContext,
  members: readonly ClusterMember[],
  clusterId: bigint,
): Steps<void> {
  const own = memberAt(config, members);
  const fields = identityFields({
    memberId: past.memberId ?? own?.id ?? 0n,
    clusterId,
    serverVersion: EMULATED_VERSION,
    peerUrls: [],
    history: past.history,
    voters: () => votersText(past.members),
  });
  const timeoutMs = config.electionTimeoutMs;
  const request = { method: "GET", path: "/members", fields, timeoutMs } as const;
  const urls = members.filter((member) => member !== own).flatMap(({ peerUrls }) => peerUrls);
  for (let round = 0; round < PRESENTATIONS; round += 1) {
    yield* routine.request<void>((platform, done) => {
      for (const url of urls) sendRequest(platform, { ...request, url }, () => {});
      platform.clock.startTimer(timeoutMs, done);
    });
  }
}
