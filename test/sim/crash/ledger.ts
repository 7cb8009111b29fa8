import { copyOfSpan, newSpan } from "../../../src/base/span.ts";
import type { KvStore } from "../../../src/state/mvcc/store/store.ts";
import { decodeKeyValue } from "../../../src/proto/gen/mvccpb.ts";
import { Model, type Request, type StoredChange } from "./model.ts";

/** Most problems to report for one crash. */
const PROBLEMS_MAX = 5;
/** Start and end of the range of all keys. */
const ZERO = new Uint8Array(1);

const decoder = new TextDecoder();

/** The result of checking a restarted store. */
export interface Verdict {
  readonly problems: readonly string[];
  /** Requests without an acknowledgement that have taken effect, by revision. */
  readonly found: ReadonlyMap<number, Request>;
}

/**
 * Records the requests and acknowledgements in all lives of one member. After a restart, the store
 * must contain everything that was acknowledged, at its revision. After that may come requests that
 * were in flight, each as a whole and only once. There must be nothing else, and the hash must be
 * that of a simple model.
 */
export class Ledger {
  /** Requests that were acknowledged, or found after a crash, by revision. */
  readonly #known = new Map<number, Request>();
  /** Requests of this life without an answer. */
  readonly #pending = new Set<Request>();
  /** Number of compactions in flight at each revision. One may be refused because of another. */
  readonly #pendingCompactions = new Map<number, number>();
  /** The highest revision of an acknowledged compaction; -1 before the first. */
  #compacted = -1;
  #lastAcknowledged = 1;
  acknowledged = 0;

  /** The newest revision that the store must have. */
  get lastRevision(): number {
    return this.#lastAcknowledged;
  }

  /** A copy, for a world that is continued independently. */
  clone(): Ledger {
    const copy = new Ledger();
    for (const [revision, request] of this.#known) copy.#known.set(revision, request);
    for (const request of this.#pending) copy.#pending.add(request);
    for (const [revision, count] of this.#pendingCompactions) {
      copy.#pendingCompactions.set(revision, count);
    }
    copy.#compacted = this.#compacted;
    copy.#lastAcknowledged = this.#lastAcknowledged;
    copy.acknowledged = this.acknowledged;
    return copy;
  }

  asked(request: Request): void {
    this.#pending.add(request);
  }

  /** To be called when a request was answered. `revision` is 0 when it had no effect. */
  answered(request: Request, revision: number): void {
    this.acknowledged += 1;
    this.#pending.delete(request);
    if (revision === 0) return;
    this.#known.set(revision, request);
    this.#lastAcknowledged = Math.max(this.#lastAcknowledged, revision);
  }

  askedCompaction(revision: number): void {
    this.#pendingCompactions.set(revision, (this.#pendingCompactions.get(revision) ?? 0) + 1);
  }

  answeredCompaction(revision: number, isDone: boolean): void {
    const left = this.#pendingCompactions.get(revision)! - 1;
    if (left > 0) this.#pendingCompactions.set(revision, left);
    else this.#pendingCompactions.delete(revision);
    if (isDone) this.#compacted = Math.max(this.#compacted, revision);
  }

  /**
   * Checks a store after a restart, without changing the ledger. `atLeast`: the newest revision
   * that it must have.
   */
  check(store: KvStore, atLeast = this.#lastAcknowledged): Verdict {
    const { currentRevision: last, compactRevision: compacted } = store;
    const problems: string[] = [];
    const found = new Map<number, Request>();
    if (last < atLeast) {
      problems.push(`revision ${atLeast} was acknowledged, the last is ${last}`);
    }
    const isKnown = compacted === this.#compacted || this.#pendingCompactions.has(compacted);
    if (compacted < this.#compacted || !isKnown) {
      problems.push(`compacted at ${compacted}, acknowledged was ${this.#compacted}`);
    }
    const model = this.#replay(store, found, problems);
    if (problems.length === 0) problems.push(...compare(store, model));
    return { problems: problems.slice(0, PROBLEMS_MAX), found };
  }

  /**
   * To be called when a new life begins. Requests in flight that are not in the store must never
   * appear later.
   */
  adopt(store: KvStore, { found }: Verdict): void {
    for (const [revision, request] of found) this.#known.set(revision, request);
    this.#lastAcknowledged = store.currentRevision;
    this.#compacted = store.compactRevision;
    this.#pending.clear();
    this.#pendingCompactions.clear();
  }

  #replay(store: KvStore, found: Map<number, Request>, problems: string[]): Model {
    const model = new Model();
    const pending = new Set(this.#pending);
    for (let revision = 2; revision <= store.currentRevision; revision += 1) {
      let request = this.#known.get(revision);
      if (request === undefined) {
        request = matching(model, pending, readChanges(store, revision));
        if (request === undefined) {
          const shown = JSON.stringify(readChanges(store, revision).map(({ key }) => key));
          problems.push(`revision ${revision} changes ${shown}, which nobody asked for`);
          return model;
        }
        pending.delete(request);
        found.set(revision, request);
      }
      if (!model.apply(request)) {
        problems.push(`revision ${revision}: ${JSON.stringify(request)} has nothing to delete`);
        return model;
      }
    }
    return model;
  }
}

/** Finds a request in flight that makes exactly these changes. */
function matching(
  model: Model,
  pending: ReadonlySet<Request>,
  changes: readonly StoredChange[],
): Request | undefined {
  const shown = JSON.stringify(changes.map(({ key, value }) => ({ key, value })));
  for (const request of pending) {
    const effect = model.effectOf(request).map(({ key, value }) => ({ key, value }));
    if (effect.length > 0 && JSON.stringify(effect) === shown) return request;
  }
  return undefined;
}

/** Compares all changes after the compaction, the existing keys and the hash with the model. */
function compare(store: KvStore, model: Model): string[] {
  const problems: string[] = [];
  const { currentRevision: last, compactRevision: compacted } = store;
  for (let revision = Math.max(2, compacted + 1); revision <= last; revision += 1) {
    const wanted = model.changes[revision]!;
    if (hasExactly(store, revision, wanted)) continue;
    const keys = readChanges(store, revision)
      .map(({ key }) => key)
      .join();
    problems.push(
      `revision ${revision} has ${keys}, wanted ${wanted.map(({ key }) => key).join()}`,
    );
  }
  const live = liveKeys(store, last);
  const wanted = [...model.live].map(([key, { modRevision }]) => `${key}@${modRevision}`);
  if (live !== wanted.toSorted().join()) {
    problems.push(`keys are ${live}, wanted ${wanted.toSorted().join()}`);
  }
  if (store.keyCount !== model.live.size) problems.push(`${store.keyCount} keys are counted`);
  for (const at of [last, Math.max(1, compacted, last - 7)]) {
    const hash = hashOf(store, at);
    const right = model.hash(at, compacted);
    if (hash !== right) problems.push(`HashKV at ${at} (${compacted}) is ${hash}, wanted ${right}`);
  }
  return problems;
}

/** True when the revision `main` consists of these changes, byte for byte. */
function hasExactly(store: KvStore, main: number, wanted: readonly StoredChange[]): boolean {
  const span = newSpan();
  for (const { sub, value, bytes } of wanted) {
    const kind = store.readChange(main, sub, span);
    if (kind === null || (kind === "put") !== (value !== null)) return false;
    if (Buffer.compare(span.bytes.subarray(span.start, span.end), bytes) !== 0) return false;
  }
  return store.readChange(main, wanted.length, span) === null;
}

function hashOf(store: KvStore, revision: number): number {
  const job = store.newHash(revision, 0);
  while (!job.step(1_000_000, 0));
  return job.hash;
}

function liveKeys(store: KvStore, revision: number): string {
  const cursor = store.newCursor();
  cursor.open({ key: newSpan(ZERO), end: newSpan(ZERO) }, revision);
  const span = newSpan();
  const keys: string[] = [];
  while (cursor.next()) {
    cursor.readKey(span);
    const key = decoder.decode(span.bytes.subarray(span.start, span.end));
    keys.push(`${key}@${cursor.modRevision}`);
  }
  return keys.toSorted().join();
}

function readChanges(store: KvStore, main: number): StoredChange[] {
  const span = newSpan();
  const changes: StoredChange[] = [];
  for (let sub = 0; ; sub += 1) {
    const kind = store.readChange(main, sub, span);
    if (kind === null) return changes;
    const bytes = copyOfSpan(span);
    const kv = decodeKeyValue(bytes, 0, bytes.length);
    const value = kind === "put" ? decoder.decode(kv.value) : null;
    changes.push({ main, sub, key: decoder.decode(kv.key), value, bytes });
  }
}
