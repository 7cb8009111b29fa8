import type { Mutant } from "../../../mutation/mutant.ts";

/** A deliberate bug that shows as a difference from etcd. */
export interface DifferentialMutant extends Mutant {
  /** The number of members in each cluster. A single server does not show every mutant. */
  readonly members: number;
}

/** Replaces `find`, which must occur exactly once in that file below `src`. */
const mutant = (name: string, file: string, find: string, put: string): DifferentialMutant => ({
  name,
  what: `It changes src/${file}.`,
  members: 1,
  changes: [{ file: `src/${file}`, find, put }],
});

const clusterMutant = (...args: Parameters<typeof mutant>): DifferentialMutant => ({
  ...mutant(...args),
  members: 3,
});

/** All mutants. Each is applied alone, to a copy of the source. */
export const MUTANTS: readonly DifferentialMutant[] = [
  mutant(
    "a range has its end in it",
    "state/mvcc/store/range-bounds.ts",
    "borrow(range.end, this.end)",
    "borrow(newSpan(Uint8Array.of(...range.end.bytes, 0)), this.end)",
  ),
  mutant(
    "keys counted after the limit",
    "service/range/range-service.ts",
    "writeRangeEnd(out, measure.count > measure.kvs, measure.count)",
    "writeRangeEnd(out, measure.count > measure.kvs, measure.kvs)",
  ),
  mutant(
    "a compare of leases that always holds",
    "state/kv/txn/compare.ts",
    "return holds(compare.result, this.#compareLease(compare, state));",
    "return true;",
  ),
  mutant(
    "a put without lease does not detach the key",
    "state/mvcc/store/key-writer.ts",
    "numbers);\n    if (hadLease || lease !== NO_LEASE)",
    "numbers);\n    if (lease !== NO_LEASE)",
  ),
  mutant(
    "a revocation that takes two revisions",
    "state/apply/lease-entries.ts",
    "store.delete(key);",
    "store.delete(key);\n if (at === 0 && keyIds.length > 1) { store.end(); store.begin(); }",
  ),
  mutant(
    "a revoked lease left in the database",
    "state/apply/lease-entries.ts",
    "removeLease(backend, id);",
    "",
  ),
  mutant(
    "a keep-alive answered with a second less",
    "state/lease/lessor.ts",
    "this.renewed += 1;\n    return ttl;",
    "this.renewed += 1;\n    return ttl - 1;",
  ),
  mutant(
    "progress told though a watcher is behind or lost",
    "service/watch/watch-stream.ts",
    "if (size === 0 || this.liveWatchers !== size ||",
    "if (size === 0 ||",
  ),
  mutant(
    "the revision at the end of a response lost when catching up",
    "state/mvcc/watch/watcher-group.ts",
    "this.#gathered(Math.min(this.#limit, main - 1));",
    "this.#gathered(Math.min(this.#limit, main));",
  ),
  mutant(
    "fragments that do not say that more follows",
    "service/watch/large-delivery.ts",
    "this.#eventsLeft > 0 ? this.#fragmentHead : this.#options.head(false)",
    "this.#options.head(false)",
  ),
  mutant(
    "prev_kv of the event's own revision",
    "state/mvcc/watch/event-encoder.ts",
    "store.find(this.key, this.main - 1, this.#state)",
    "store.find(this.key, this.main, this.#state)",
  ),
  mutant(
    "filters that leave out the other kind",
    "state/mvcc/watch/slice.ts",
    "= encoder.isDelete ? WatchFlag.noDelete : WatchFlag.noPut",
    "= encoder.isDelete ? WatchFlag.noPut : WatchFlag.noDelete",
  ),
  mutant(
    "the first event missed by who watches from the past",
    "state/mvcc/watch/hub.ts",
    "else this.#catchUp.add(watcher);",
    "else {\n watcher.from = Math.min(watcher.from + 1, currentRevision);\n" +
      " this.#catchUp.add(watcher);\n }",
  ),
  mutant(
    "a start at the compacted revision refused",
    "state/mvcc/watch/hub.ts",
    "if (watcher.from < compactRevision)",
    "if (watcher.from <= compactRevision)",
  ),
  mutant(
    "who waits for a revision to come told one too early",
    "state/mvcc/watch/watcher-group.ts",
    "if (next.from > position + 1) return;",
    "if (next.from > position + 2) return;",
  ),
  mutant(
    "ids of cancelled watchers given again",
    "service/watch/watch-stream.ts",
    "const id = this.#nextId;\n    this.#nextId += 1n;",
    "const id = this.#nextId;",
  ),
  clusterMutant(
    "a member that reads without asking whether it has everything",
    "consensus/group/group.ts",
    "core.state === StateType.leader &&\n      core.tracker.decidesAlone(core.id) &&\n",
    "",
  ),
  clusterMutant(
    "a lease that is not there looked for without end",
    "service/lease/keep-alives.ts",
    "const again = (): void => this.#again(call, high, low, true);",
    "const again = (): void => this.#again(call, high, low, false);",
  ),
  clusterMutant(
    "a follower that tells a lease's time by its own clock",
    "service/lease/lease-service.ts",
    "else if (lessor.isPrimary) {",
    "else if (lessor.size > 0) {",
  ),
];
