// Everything that the WAL and the database of a directory still tell, read once.

import { crc32 } from "node:zlib";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import type { ProgressBar } from "../../base/terminal/progress.ts";
import { FEDERATION } from "../../proto/features.ts";
import type { KeyValue } from "../../proto/gen/mvccpb.ts";
import { isKeySpaceRequest } from "../../proto/log-request.ts";
import { ProtoError } from "../../proto/wire.ts";
import { type Entry, EntryType } from "../../raft/types.ts";
import { readV2Entry } from "../../state/apply/v2-entry.ts";
import { hasMoreRevisionsThanEntries } from "../../storage/salvage/log-point.ts";
import { KEY_BUCKET } from "../../storage/bolt/pages/revision-key.ts";
import {
  type BucketList,
  findLists,
  isDated,
  listAt,
  readBuckets,
  unlessMalformed,
} from "../../storage/salvage/bucket-lists.ts";
import { type Commit, commitOf } from "../../storage/salvage/commits.ts";
import type { OpenFile } from "../../storage/salvage/damaged-pages.ts";
import { lostTreeProblem } from "../../storage/salvage/lost-tree.ts";
import { findUnexplainedPuts, type UnexplainedPuts } from "../../storage/salvage/restored-keys.ts";
import { Stitcher } from "../../storage/salvage/stitch.ts";
import { type KeyPage, Survey } from "../../storage/salvage/survey.ts";
import { leavesOf } from "../../storage/salvage/walk.ts";
import { readAuthRevision } from "../../storage/schema/auth.ts";
import { type MemberRecord, readMembers } from "../../storage/schema/members.ts";
import { readSettings } from "../../storage/schema/settings.ts";
import type { DamagedLog } from "./log.ts";
import { LongValues } from "./values/long-values.ts";
import { type Anchor, fingerprintOf, PutIndex } from "./put-index.ts";
import { changesAuth, type LoggedRequest, requestOf, writesOf } from "./requests.ts";
import { LOST_REQUESTS_MAX, type Run } from "./run.ts";

/** The error for a member of a federation, whose log does not alone decide its state. */
export function federationRefusal(): ToolError {
  return new ToolError(
    Exit.error,
    "this member belongs to a federation, which recover does not support. " +
      "Promote another cluster of the federation, or restore a backup.",
  );
}

/** The auth revision of a list; null if it is lost. */
export function authRevisionOf(list: BucketList): number | null {
  const buckets = readBuckets(list, ["auth"]);
  return buckets && unlessMalformed(() => readAuthRevision(buckets));
}

/** The members in a list; none if they are lost. */
export function membersIn(list: BucketList): MemberRecord[] {
  const buckets = readBuckets(list, ["members"]);
  return (buckets && unlessMalformed(() => readMembers(buckets))) ?? [];
}

/** The facts against which each possible result is checked. */
export class Evidence {
  readonly log: DamagedLog;
  readonly puts: PutIndex;
  readonly longValues = new LongValues();
  /** The log's changes of membership. */
  readonly confChanges: Entry[] = [];
  readonly survey: Survey;
  readonly stitcher: Stitcher;
  /** One for each valid meta page, newest first; null for a commit that is not whole. */
  readonly commits: readonly (Commit | null)[];
  /** Why `check` finds that the last commit has probably lost keys; or null. */
  readonly likelyLoss: string | null;
  /** The puts that the last commit of a restored store lacks, although no page has a reason. */
  readonly unexplainedPuts: UnexplainedPuts;
  /** True if an anchor or a commit has more revisions than entries, as only after a restore. */
  readonly hasRestoredRevisions: boolean;
  /** True if the member came from a restore, so that it had keys before its first entry. */
  readonly wasRestored: boolean;
  /** By ascending index, without those that have gone back in time. */
  readonly lists: readonly BucketList[];
  /** All lists in the file, also those that may be from before a restore. */
  readonly allLists: readonly BucketList[];
  /** True if a later list lacks what an earlier one had, as after a start on a damaged file. */
  readonly hasRegressed: boolean;
  /** The highest revision and the highest log index of which there is a trace. */
  readonly newestRevision: number;
  readonly newestIndex: number;
  /** The highest revision at which a compaction is known to have begun; 0 if there was none. */
  readonly compactRevision: number;
  /** The highest revision that is known to come from the first run of the log; else 0. */
  readonly lastRevisionOfFirstRun: number = 0;
  /** The last entry that has written a key of the v2 API; else 0. */
  lastV2Write = 0;
  /** The lowest revision that is known to come from an entry of the log; else Infinity. */
  readonly #firstAnchored: number = Infinity;
  /** See `hasPutLike`. It is seldom needed. */
  #shapes: Set<number> | null = null;

  /** @throws ToolError for a federation; DiskError */
  constructor(log: DamagedLog, database: OpenFile, progress: ProgressBar) {
    this.log = log;
    this.puts = this.#readRequests(progress);
    let lastGap = 0;
    const survey = new Survey(database, {
      onProgress: (done, total) => progress.show("searching the database", done, total),
      isImitation: (page) => log.imitations.has(page),
      onLeaf: (changes) => {
        this.longValues.noteLeaf(changes.at(-1)!);
        for (const [at, { main, isTombstone, kv }] of changes.entries()) {
          if (!isTombstone) this.puts.noteStored(kv);
          if (at > 0 && main > changes[at - 1]!.main + 1) lastGap = Math.max(lastGap, main - 1);
        }
      },
    });
    this.survey = survey;
    this.stitcher = new Stitcher(survey);
    this.commits = survey.pages.metas.map((meta) => commitOf(survey, this.stitcher, meta));
    this.likelyLoss = lostTreeProblem(survey);
    const all = findLists(survey).filter(({ index }) => index > 0);
    this.allLists = all;
    this.hasRestoredRevisions = this.#findRestoredRevisions(all);
    this.wasRestored = log.beginsWithRestore || this.hasRestoredRevisions;
    this.unexplainedPuts = this.commits[0]
      ? findUnexplainedPuts(survey.pages, { isRestored: this.wasRestored })
      : new Map();
    const found = this.#listsOfThisCluster(all);
    this.lists = withoutRegressions(found);
    this.hasRegressed = this.lists.length < found.length;
    const newest = this.lists.at(-1);
    if (newest !== undefined) refuseFederation(newest);
    this.compactRevision = Math.max(lastGap, newest?.compactRevision ?? 0);
    this.newestRevision = [...survey.leaves, ...survey.branches].reduce(
      (max, { last }) => Math.max(max, last.main),
      this.compactRevision,
    );
    this.newestIndex = log.runs.reduce(
      (max, { last }) => Math.max(max, last),
      Math.max(log.commitIndex, found.at(-1)?.index ?? 0),
    );
    for (const { index, revision } of this.puts.anchors()) {
      if (index <= log.runs[0]!.last)
        this.lastRevisionOfFirstRun = Math.max(this.lastRevisionOfFirstRun, revision);
      this.#firstAnchored = Math.min(this.#firstAnchored, revision);
    }
  }

  /**
   * About the revision at which the log begins, if the store had `revision` at `index`. Without a
   * log, nothing shows how far back writes may have been lost, and the last compaction stands in.
   */
  firstLoggedRevision({ index, revision }: Anchor): number {
    const [run] = this.log.runs;
    if (run === undefined) return this.compactRevision + 1;
    // An entry makes at most one revision.
    const lowest = revision - (index - run.first);
    return this.#firstAnchored === Infinity ? lowest : Math.max(lowest, this.#firstAnchored);
  }

  /** The highest index that the log or a commit shows as committed. */
  get committedIndex(): number {
    return Math.max(this.log.commitIndex, this.lists.at(-1)?.index ?? 0);
  }

  /** The lists that a meta page names. Unlike others, they cannot be a part of a client's value. */
  get committedLists(): BucketList[] {
    return this.lists.filter((list) => this.#isCommitted(list));
  }

  /** False if no entry of the first run can have given this key a value of this length. */
  hasPutLike({ key, value }: KeyValue): boolean {
    this.#shapes ??= shapesOfPuts(this.log.runs[0]!);
    return this.#shapes.has(crc32(key, value.length)) || this.#shapes.has(crc32(key, 0));
  }

  /**
   * The first entry after `term` whose put the database has; null if there is none. A server skips
   * the entries before it if its database was ahead of its log.
   */
  firstAnchorAfter(term: number): number | null {
    let first = Infinity;
    for (const { index } of this.puts.anchors()) {
      if (this.log.termAt(index) > term) first = Math.min(first, index);
    }
    return first === Infinity ? null : first;
  }

  /** The intact leaves that the list of the last commit leads to. */
  leavesOfLastTree(): KeyPage[] {
    const { survey } = this;
    const root = listAt(survey.pages, survey.pages.metas[0]?.rootPage ?? 0)?.roots.get(KEY_BUCKET);
    const leaves: KeyPage[] = [];
    for (const leaf of leavesOf(survey.pages, root)) {
      const found = leaf === null ? undefined : survey.keyPage(leaf.id);
      if (found !== undefined) leaves.push(found);
    }
    return leaves;
  }

  /** True if `run` is the end of the log, and has no write after the entry `index`. */
  endsWithoutWrites(run: Run, index: number): boolean {
    return run.last >= this.newestIndex && run.lastWrite <= index;
  }

  /** After a lost write, a commit's tree can be newer than its list, so the last index counts. */
  #findRestoredRevisions(lists: readonly BucketList[]): boolean {
    const { log, puts, commits } = this;
    const index = Math.max(
      log.commitIndex,
      log.runs.at(-1)?.last ?? 0,
      ...lists.filter((list) => this.#isCommitted(list)).map((list) => list.index),
    );
    const points = commits.flatMap((commit) =>
      commit ? { index, revision: commit.revision } : [],
    );
    return [...puts.anchors(), ...points].some((point) => hasMoreRevisionsThanEntries(point));
  }

  #isCommitted({ id }: BucketList): boolean {
    return this.survey.pages.metas.some(({ rootPage }) => rootPage === id);
  }

  /** The free pages of a restored file have lists with the indexes of the former cluster. */
  #listsOfThisCluster(found: BucketList[]): BucketList[] {
    const strangers = listsOfOtherMembers(found, this.log.memberId);
    if (!this.log.beginsWithRestore) {
      const lists = found.filter((list) => this.#isCommitted(list) || !strangers.has(list));
      const former = this.#formerLists(lists);
      const isLikeFormer = ({ term, compactRevision }: BucketList): boolean =>
        former.some((each) => each.term === term && each.compactRevision >= compactRevision);
      return lists.filter((list) => this.#isCommitted(list) || !isLikeFormer(list));
    }
    const { metas } = this.survey.pages;
    // After a lost write, a meta page may name such a list. Its commit is then not whole.
    const own = found.filter(
      (list) => !strangers.has(list) || this.commits.some((commit) => commit?.list.id === list.id),
    );
    const last = own.find(({ id }) => id === metas[0]?.rootPage);
    return own.filter(
      (list) =>
        list === last ||
        (list.id === metas[1]?.rootPage && list.index <= (last?.index ?? Infinity)),
    );
  }

  /**
   * The lists in free pages that contradict the log or the commits, if an old restore explains
   * that. Once the log's record of it is purged, a restore shows by more revisions than entries.
   */
  #formerLists(lists: readonly BucketList[]): BucketList[] {
    if (!this.wasRestored) return [];
    const kept = new Set(withoutRegressions(lists));
    // If a commit itself has gone back, a server has run on the damaged file.
    if (lists.some((list) => this.#isCommitted(list) && !kept.has(list))) return [];
    // If the log has lost the end of a term, that term's lists reach up to the next anchor.
    const terms = new Set(lists.map(({ term }) => term));
    const ends = new Map([...terms].map((term) => [term, this.firstAnchorAfter(term) ?? Infinity]));
    const hasOtherTerm = ({ index, term }: BucketList): boolean => {
      const run = this.log.runs.findLast(({ first }) => first <= index);
      if (run === undefined || term === 0) return false;
      return term > run.termAt(index) || index >= ends.get(term)!;
    };
    return lists.filter(
      (list) => !this.#isCommitted(list) && (!kept.has(list) || hasOtherTerm(list)),
    );
  }

  #readRequests(progress: ProgressBar): PutIndex {
    const fingerprints: number[] = [];
    const indexes: number[] = [];
    for (const run of this.log.runs) {
      for (let index = run.first; index <= run.last; index++) {
        progress.show("reading requests", index - run.first, run.length);
        const entry = run.entry(index);
        if (entry.type === EntryType.confChange && run.isAuthentic)
          this.confChanges.push(copyOf(entry));
        if (run.isAuthentic && writesV2Key(entry)) this.lastV2Write = index;
        const logged = requestOf(entry);
        if (logged === null) continue;
        noteRequest(run, entry, logged);
        const { puts, deletes } = writesOf(logged.request);
        if (puts.length + deletes.length > 0) run.lastWrite = index;
        for (const { put } of puts) {
          if (put.ignoreValue) continue;
          fingerprints.push(fingerprintOf(put));
          indexes.push(index);
        }
      }
    }
    return new PutIndex(fingerprints, indexes);
  }
}

/** Hashes of each put's key and the length of its value, which is 0 if it keeps the old value. */
function shapesOfPuts(run: Run): Set<number> {
  const shapes = new Set<number>();
  for (let index = run.first; index <= run.last; index++) {
    const logged = requestOf(run.entry(index));
    if (logged === null) continue;
    for (const { put } of writesOf(logged.request).puts)
      shapes.add(crc32(put.key, put.value.length));
  }
  return shapes;
}

function writesV2Key({ type, data }: Entry): boolean {
  try {
    return type === EntryType.normal && readV2Entry(data)?.kind === "data";
  } catch (error) {
    if (error instanceof ProtoError) return false;
    throw error;
  }
}

/** A copy that does not keep the buffer of the read alive. */
function copyOf(entry: Entry): Entry {
  return { ...entry, data: new Uint8Array(entry.data) };
}

function noteRequest(run: Run, entry: Entry, { index, header, request }: LoggedRequest): void {
  if (isKeySpaceRequest(request) && run.isAuthentic) throw federationRefusal();

  if (header.authRevision > (run.authRevisions.at(-1)?.revision ?? 0))
    run.authRevisions.push({ index, revision: header.authRevision });
  if (request.case === "leaseGrant" || request.case === "leaseRevoke") {
    const ttl = request.case === "leaseGrant" ? request.value.ttl : null;
    // A server takes the id of a lease from the counter of its requests.
    const distance = BigInt.asIntN(63, header.id - request.value.id);
    const isChosen =
      ttl !== null && (distance > LOST_REQUESTS_MAX || -distance > LOST_REQUESTS_MAX);
    run.leaseEvents.push({ isChosen, index, id: request.value.id, ttl, username: header.username });
    run.lastWrite = index;
    return;
  }
  // Health checks list the alarms through the log, with the action 0.
  const changesAlarms = request.case === "alarm" && request.value.action !== 0;
  if (!changesAlarms && request.case !== "compaction" && !changesAuth(request)) return;
  run.events.push(requestOf(copyOf(entry))!);
  run.lastWrite = index;
}

/** The lists that share no member with those which have the member of the WAL. */
function listsOfOtherMembers(lists: BucketList[], memberId: bigint | null): Set<BucketList> {
  const idsOfLists = lists.map((list) => membersIn(list).map(({ id }) => id));
  const known = new Set(idsOfLists.filter((ids) => ids.some((id) => id === memberId)).flat());
  if (known.size === 0) return new Set();
  const fits = (ids: bigint[]): boolean => ids.length === 0 || ids.some((id) => known.has(id));
  return new Set(lists.filter((_, at) => !fits(idsOfLists[at]!)));
}

/** In one history, the compaction mark and the auth revision never fall, and members remain. */
function withoutRegressions(lists: readonly BucketList[]): BucketList[] {
  const kept: BucketList[] = [];
  let authRevision = 0;
  let hadMembers = false;
  for (const list of lists) {
    const before = kept.findLast(({ index }) => index < list.index);
    const revision: number = (isDated(list, "auth") ? authRevisionOf(list) : null) ?? authRevision;
    const members = readBuckets(list, ["members"])?.pairs("members").length;
    if (list.compactRevision < (before?.compactRevision ?? 0)) continue;
    if (revision < authRevision || (hadMembers && members === 0)) continue;
    authRevision = revision;
    hadMembers ||= (members ?? 0) > 0;
    kept.push(list);
  }
  return kept;
}

function refuseFederation(list: BucketList): void {
  const buckets = readBuckets(list, ["members"]);
  const settings = buckets && unlessMalformed(() => readSettings(buckets));
  if (settings?.features.includes(FEDERATION) === true) throw federationRefusal();
}
