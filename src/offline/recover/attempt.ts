// Builds a database from one base, replays the log on it, and runs every check. Each check proves,
// doubts or refutes a property, and `properties.ts` makes the verdict of those.

import { newSpan } from "../../base/span.ts";
import type { ProgressBar } from "../../base/terminal/progress.ts";
import { byteBuffer, byteText } from "../../base/text.ts";
import { MAINTAIN_BYTES } from "../../state/apply/committer.ts";
import { OfflineState } from "../../state/apply/offline-state.ts";
import { encodeRevision } from "../../state/mvcc/store/revision-key.ts";
import { allKeys } from "../../state/mvcc/store/kv-store.ts";
import { PLAIN_BUCKETS } from "../../storage/backend/backend.ts";
import { BlockingDisk } from "../../storage/restore/blocking-disk.ts";
import { readBuckets, unlessMalformed } from "../../storage/salvage/bucket-lists.ts";
import { DatabaseWriter } from "../../storage/salvage/database-writer.ts";
import { type PlainBuckets } from "../../storage/salvage/plain-buckets.ts";
import { isAuthEnabled } from "../../storage/schema/auth.ts";
import { deleteEntry, writeEntry } from "../../storage/schema/entry.ts";
import { writeLease } from "../../storage/schema/leases.ts";
import { readSchema } from "../../storage/schema/open-schema.ts";
import { decodeKeyValue, encodeKeyValueToBytes, type KeyValue } from "../../proto/gen/mvccpb.ts";
import { storedRange } from "../snapshot-reader.ts";
import type { World } from "../world.ts";
import { checkAlignment } from "./alignment.ts";
import type { Base } from "./base.ts";
import { CheckedReplay } from "./checked-replay.ts";
import { changesOfBase, type UncheckedValues } from "./copy-base.ts";
import type { Evidence } from "./evidence.ts";
import { Findings, type Trial } from "./findings.ts";
import { findLeases, type Leases } from "./leases.ts";
import { keyAt, LookBack } from "./look-back.ts";
import {
  checkLaterChanges,
  checkLostChanges,
  checkRestoredKeys,
  checkSurvivors,
  checkTreeEnd,
  checkVersions,
} from "./other-pages.ts";
import type { Contents } from "./report.ts";
import { salvagedChanges } from "./salvaged-base.ts";
import { findUsers } from "./users.ts";
import { suspectsAmong } from "./values/suspects.ts";

/** Stored changes that one step of a compaction handles. */
const STEP_CHANGES = 10_000;
/** The page size of the result. bbolt reads it on every machine. */
export const PAGE_BYTES = 4096;
/** The TTL of a lease whose record is lost: that of Kubernetes' events. */
const GUESSED_TTL_S = 3600;
const KUBERNETES_KEYS = { key: Buffer.from("/registry/"), rangeEnd: Buffer.from("/registry0") };

/** What all attempts share. */
export interface Workplace {
  readonly world: World;
  readonly evidence: Evidence;
  readonly progress: ProgressBar;
  /** See `Recovery.settledBytes`. */
  readonly settledBytes: number;
}

/** What an attempt is made from, and where. */
export interface AttemptPlan {
  readonly base: Base;
  /** The file to create. */
  readonly path: string;
  /** Changes that replace their damaged copies in the base, by `byteText` of their keys. */
  readonly intactCopies: ReadonlyMap<string, KeyValue>;
}

/** The outcome of an attempt. */
export interface Attempt extends AttemptPlan {
  readonly findings: Findings;
  /** Null if the attempt was given up. The file is then of no use. */
  readonly contents: Contents | null;
  /** If the replay ran into the entries of a start on damaged files: the last entry before them. */
  readonly forkIndex: number | null;
}

interface Written {
  readonly usersIndex: number;
  readonly leases: Leases;
  readonly unchecked: UncheckedValues;
}

/** @throws DiskError; SchemaError for a version that is not supported. */
export function attempt(place: Workplace, plan: AttemptPlan): Attempt {
  const { base, path } = plan;
  const { world, evidence, progress } = place;
  const findings = new Findings();
  if (evidence.log.ignoresEntries)
    findings.doubt(
      "history",
      "the log before --from-entry was ignored, so its writes may be missing",
    );
  const isOver = (): boolean => findings.isRefuted && base.trust !== "salvaged";
  const failure = { ...plan, findings, contents: null, forkIndex: null };
  const { usersIndex, leases, unchecked } = writeBase(place, plan, findings);
  if (isOver()) return failure;
  const disk = new BlockingDisk(world.disk);
  const state = new OfflineState({ disk, path }, world.hashSeed);
  try {
    const trial = { evidence, base, state, findings };
    const onApplied = (index: number): void => {
      progress.show("replaying the log", index - base.index, base.end - base.index);
      settle(state, disk);
    };
    const replay = new CheckedReplay(trial, {
      clock: world.clock,
      usersIndex,
      leases,
      unchecked,
      onApplied,
    });
    replay.catchUpUsers();
    const lookBack = new LookBack(trial, leases);
    lookBack.run((done, total) => progress.show("comparing keys with the log", done, total));
    checkVersions(trial);
    checkTreeEnd(trial);
    checkLostChanges(trial, lookBack);
    checkRestoredKeys(trial, lookBack);
    if (base.trust !== "salvaged") checkLeasesOfKeys(trial);
    if (isOver()) return failure;
    replay.run();
    const { agreedTerm } = replay.history;
    checkAlignment(trial, lookBack, replay, place.settledBytes);
    const forkIndex = Math.max(base.index, base.run.endOfTerm(agreedTerm));
    const hasTwoHistories = findings.hasTwoHistories || evidence.hasRegressed;
    const endsAtFork = (base.other?.fork ?? Infinity) < Infinity;
    if (hasTwoHistories && replay.index > forkIndex && !endsAtFork)
      return { ...failure, forkIndex };
    if (!isOver()) checkTree(trial, replay);
    if (isOver()) return failure;
    checkValues(trial, unchecked);
    if (base.trust !== "salvaged") proveBase(trial);
    const list = base.list ?? evidence.lists.findLast(({ index }) => index <= replay.index);
    const term = base.run.termAt(replay.index) || (list?.term ?? 0);
    state.committer.advance(replay.index, term);
    settle(state, disk);
    state.committer.commit();
    const contents = contentsOf(state, replay.index, term);
    return { ...failure, contents };
  } finally {
    disk.settle();
    if (state.backend.isIdle) state.backend.close();
  }
}

function writeBase(
  { world: { disk }, evidence, progress }: Workplace,
  { base, path, intactCopies }: AttemptPlan,
  findings: Findings,
): Written {
  const file = disk.openSync(path, { write: true, create: true, exclusive: true });
  try {
    const writer = new DatabaseWriter(disk, file, PAGE_BYTES);
    const unchecked: UncheckedValues = new Map();
    const named = new Set<bigint>();
    const read = base.trust === "salvaged" ? salvagedChanges : changesOfBase;
    for (const change of read(evidence, base, unchecked, findings)) {
      progress.show("copying keys", change.main, base.revision);
      const copy = intactCopies.size > 0 ? intactCopies.get(byteText(change.kv.key)) : undefined;
      const isReplaced = copy?.modRevision === change.main && !change.isTombstone;
      writer.addChange(isReplaced ? { ...change, value: encodeKeyValueToBytes(copy) } : change);
      if (change.kv.lease !== 0n) named.add(change.kv.lease);
    }
    for (const [name, revision] of suspectsAmong(findings.loneValues, evidence, base))
      unchecked.set(name, Math.max(revision, unchecked.get(name) ?? 0));
    for (const [name, { modRevision }] of intactCopies) {
      if (unchecked.get(name) === modRevision) unchecked.delete(name);
    }
    const { buckets, index: usersIndex } = findUsers(evidence, base, findings);
    const hasAuth = isAuthEnabled(buckets) || base.run.authRevisions.length > 0;
    const leases = findLeases(evidence, base, { named, hasAuth }, findings);
    for (const record of leases.records) writeLease(buckets, record);
    addMetadata(buckets, evidence, base);
    writer.finish(PLAIN_BUCKETS.map((name) => [name, buckets.pairs(name)]));
    return { usersIndex, leases, unchecked };
  } finally {
    disk.closeSync(file);
  }
}

/**
 * Adds the versions and the compaction mark. At an anchor a put has succeeded, so no alarm was on.
 */
function addMetadata(buckets: PlainBuckets, { lists }: Evidence, base: Base): void {
  const names =
    base.list === null ? (["meta", "cluster"] as const) : (["meta", "cluster", "alarm"] as const);
  for (const list of base.list === null ? lists.toReversed() : [base.list]) {
    const stored = readBuckets(list, names);
    if (stored === null || unlessMalformed(() => readSchema(stored)) === null) continue;
    for (const name of names) buckets.set(name, stored.pairs(name));
    break;
  }
  for (const key of ["consistent_index", "finishedCompactRev", "scheduledCompactRev"])
    deleteEntry(buckets, { bucket: "meta", key });
  if (base.compactRevision > 0) markCompacted(buckets, base.compactRevision);
}

/** Says that the history before `revision` is compacted, or will be when the store is opened. */
export function markCompacted(buckets: PlainBuckets, revision: number): void {
  const mark = encodeRevision(revision, 0, false);
  writeEntry(buckets, { bucket: "meta", key: "scheduledCompactRev" }, mark);
}

/** Does what a member does in the background, which keeps the file and the memory small. */
export function settle({ store, committer }: OfflineState, disk: BlockingDisk): void {
  disk.settle();
  while (store.finishedCompactRevision !== store.compactRevision) {
    store.compactStep(STEP_CHANGES);
    committer.commit();
    disk.settle();
    while (committer.maintain() || store.maintain(MAINTAIN_BYTES));
  }
}

/** A key without its lease would never expire, so a partial result gets a lease for it. */
function checkLeasesOfKeys({ base, state, findings }: Trial): void {
  const { store, lessor } = state;
  const cursor = store.newCursor();
  const stored = newSpan();
  const lost = new Set<bigint>();
  for (cursor.open(allKeys(), store.currentRevision); cursor.next();) {
    if (!cursor.hasLease || !store.readKeyValue(cursor, stored)) continue;
    const { key, lease } = decodeKeyValue(stored.bytes, stored.start, stored.end);
    if (lessor.has(lease) || base.trust === "exact") continue;
    findings.refute("leases", "the leases of some keys are lost or were revoked", key);
    lost.add(lease);
  }
  for (const id of lost) addLease(state, id);
}

/** Adds a lease whose record is lost. */
export function addLease({ lessor, backend }: OfflineState, id: bigint): void {
  lessor.restore({ id, ttl: GUESSED_TTL_S, remaining: 0 });
  writeLease(backend, { id, ttl: GUESSED_TTL_S, remaining: 0 });
}

function checkTree(trial: Trial, { history }: CheckedReplay): void {
  const { evidence, base, state, findings } = trial;
  if (base.trust === "salvaged") {
    findings.doubt(
      "tree",
      "no tree of the database is proven whole, " +
        "so keys may be missing, and deleted keys may be back",
    );
    checkLeasesOfKeys(trial);
  }
  if (!findings.hasTwoHistories) checkLaterChanges(trial);
  if (base.trust !== "exact" && state.store.currentRevision >= evidence.compactRevision)
    checkSurvivors(trial);
  // An exact base owes nothing to the pages that the judge of `check` distrusts.
  if (base.trust !== "exact" && evidence.likelyLoss !== null)
    findings.doubt("tree", evidence.likelyLoss);
  if (base.trust !== "linked") return;
  // A compaction after the base may have removed changes from its pages. The replay shows that
  // only if it passes the changes that replaced them.
  if (history.anchoredRevision < evidence.compactRevision)
    findings.doubt(
      "tree",
      "a compaction has run beyond the part of the log that can be checked, so keys may be missing",
    );
  if (evidence.log.imitations.isIncomplete)
    findings.doubt("tree", "the log has too many values that look like pages to rule them out");
}

function checkValues({ state: { store }, findings }: Trial, unchecked: UncheckedValues): void {
  const liveKeys = (revisions: UncheckedValues): Buffer[] =>
    [...revisions]
      .map(([name, revision]) => ({ key: byteBuffer(name), revision }))
      .filter(({ key, revision }) => keyAt(store, key)?.modRevision === revision)
      .map(({ key }) => key);
  for (const key of liveKeys(unchecked))
    findings.doubt(
      "values",
      "some values cannot be compared with the log, and may be damaged",
      key,
    );
  const lone = liveKeys(findings.loneValues.revisions).length;
  if (lone > 0) findings.doubt("oldValues", `${lone} long values are not in the log`);
  // A value that may be damaged must not remain in the history either.
  if (unchecked.size > 0) store.compact(store.currentRevision);
}

/** Call it once all checks of a base have run to their end. A salvaged base proves none of this. */
function proveBase({ base, findings }: Trial): void {
  findings.prove("tree", `all links of ${base.source} fit, and no other page contradicts it`);
  findings.prove("position", `revision ${base.revision} belongs to entry ${base.index}`);
  findings.prove("values", "no copy of a value differs, or the log has decided");
  findings.prove("oldValues", "each long value is in the log, has a second copy or a checksum");
  if (base.mayLag === true)
    findings.doubt(
      "end",
      "the log cannot confirm that the database has the keys of its last entries",
    );
  else findings.prove("end", "no entry is known whose change could be missing");
  if (base.trust === "intact" && base.run.length === 0)
    findings.doubt(
      "pages",
      "whether the last changes of keys, leases and users are there: the WAL lacks them",
    );
  else findings.prove("pages", "the log or checksums cover the last changes");
  findings.prove("history", "no revision up to the last entry has two contents");
}

/** Counts what a store holds after the entry `index`. */
export function contentsOf(
  { store, lessor, authStore }: OfflineState,
  index: number,
  term: number,
): Contents {
  const revision = store.currentRevision;
  const cursor = store.newCursor();
  let keys = 0;
  for (cursor.open(allKeys(), revision); cursor.next();) keys++;
  return {
    index,
    term,
    revision,
    compactRevision: Math.max(0, store.compactRevision),
    keys,
    leases: lessor.size,
    users: authStore.users().length,
    isKubernetes: storedRange(store, KUBERNETES_KEYS, revision).next().done !== true,
  };
}
