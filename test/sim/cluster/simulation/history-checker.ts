import { inspect } from "node:util";
import { crc32cUpdate } from "../../../../src/base/crc32c.ts";
import { newSpan } from "../../../../src/base/span.ts";
import { type Entry, EntryType } from "../../../../src/raft/types.ts";
import type { KvStore } from "../../../../src/state/mvcc/store/store.ts";
import { WatchLedger } from "../../watch/ledger.ts";
import { applyChange, type Change, changeIn, type Key, type Keys } from "./keys.ts";
import type { LeaseChecker } from "./lease-checker.ts";

/** So many bytes at the end of an entry contain its header. */
const HEADER_BYTES = 24;

/** A request that may change keys. */
export interface Write {
  /** The changes it makes to the given keys; empty when it has no effect on them. */
  readonly effect: (before: Keys) => readonly Change[];
  /**
   * The beginning of all values that it writes. It is different for each request; null for a
   * deletion.
   */
  readonly value: string | null;
  /** The newest revision that any client had seen when the request was made. */
  readonly floor: number;
  /** The answer: its revision, and whether something was changed. Null while there is none. */
  answer: { readonly revision: number; readonly hasEffect: boolean } | null;
  /** The revision at which the changes were found; 0 before. */
  foundRevision: number;
}

/** A statement about the keys at a revision, taken from an answer. */
interface Sight {
  readonly revision: number;
  readonly what: string;
  readonly holds: (keys: Keys) => boolean;
}

/** The changes of one revision. */
interface Happened {
  readonly changes: readonly Change[];
  /** Hash of the changes as they are stored. */
  readonly hash: number;
  readonly atMs: number;
}

/**
 * Records what the clients of a cluster were told and what its members applied, and checks that
 * both fit together. The revisions give the order of all events: a request must be answered from a
 * state that contains everything clients had seen when it was made. A history is therefore
 * linearizable when each answer is right for the keys at its revision.
 */
export class HistoryChecker {
  readonly problems: string[] = [];
  readonly ledger = new WatchLedger();
  readonly leases: LeaseChecker;
  readonly #revisions: Happened[] = [];
  readonly #sights: Sight[] = [];
  readonly #writes = new Map<string, Write>();
  /** Deletions. They write no value by which they could be recognised. */
  readonly #deletions: Write[] = [];
  /** For each revision that no answer explains, the unanswered deletions that would make it. */
  readonly #candidates = new Map<number, Write[]>();
  /** The index of each committed request, by the end of its entry, which has the request id. */
  readonly #indexes = new Map<string, number>();
  readonly #span = newSpan();
  /** The newest revision that any client has seen. */
  shown = 1;

  constructor(leases: LeaseChecker) {
    this.leases = leases;
  }

  /** The newest revision that any member has applied. */
  get last(): number {
    return this.#revisions.length + 1;
  }

  /**
   * To be called when a member has applied its next revision. All members must apply the same
   * changes.
   */
  published(
    who: string,
    store: Pick<KvStore, "currentRevision" | "readChange">,
    nowMs: number,
  ): void {
    const revision = store.currentRevision;
    const known = this.#revisions[revision - 2];
    const changes: Change[] = [];
    let hash = 0;
    for (let sub = 0; ; sub += 1) {
      const kind = store.readChange(revision, sub, this.#span);
      if (kind === null) break;
      const { bytes, start, end } = this.#span;
      hash = crc32cUpdate(hash, bytes, start, end);
      if (known === undefined) changes.push(changeIn(this.#span, kind));
    }
    if (known !== undefined) {
      if (known.hash !== hash) this.problems.push(`${who} has another revision ${revision}`);
    } else if (revision !== this.last + 1) {
      this.problems.push(`${who} went from ${this.last} to ${revision}`);
    } else {
      this.#revisions.push({ changes, hash, atMs: nowMs });
      const written = changes.map(({ key, value }) => {
        return value === null ? { key, end: null } : { key, value };
      });
      try {
        this.ledger.wrote(revision, written);
      } catch (error) {
        // Recorded here, since an exception would stop the member.
        this.problems.push(String(error));
      }
    }
  }

  /** Gets each applied entry. No request may be in the log twice, even without effect. */
  applied({ type, index, data }: Entry): void {
    if (type !== EntryType.normal || data.length === 0) return;
    const key = Buffer.from(data.subarray(-HEADER_BYTES)).toString("latin1");
    const first = this.#indexes.get(key) ?? index;
    this.#indexes.set(key, first);
    if (first !== index) this.problems.push(`one request is in the entries ${first} and ${index}`);
  }

  /** To be called when a client requests a write. */
  began(value: string | null, effect: Write["effect"]): Write {
    const write = { effect, value, floor: this.shown, answer: null, foundRevision: 0 };
    if (value === null) this.#deletions.push(write);
    else this.#writes.set(value, write);
    return write;
  }

  /** To be called with the answer to a write: its revision, and whether something was changed. */
  wrote(write: Write, revision: number, hasEffect: boolean): void {
    write.answer = { revision, hasEffect };
    if (revision < write.floor + (hasEffect ? 1 : 0)) {
      this.problems.push(`a write at ${revision} after ${write.floor} was shown`);
    }
    if (!hasEffect) {
      const holds = (keys: Keys): boolean => write.effect(keys).length === 0;
      this.#sights.push({ revision, what: `${show(write)} had no effect`, holds });
    }
    this.shown = Math.max(this.shown, revision);
  }

  /**
   * To be called with the answer to a linearizable read. `floor`: the newest revision seen before
   * the request.
   */
  saw(floor: number, revision: number, what: string, holds: Sight["holds"]): void {
    if (revision < floor) {
      this.problems.push(`a stale answer (${what}): ${revision} after ${floor} was shown`);
    }
    this.shown = Math.max(this.shown, revision);
    this.sawPast(revision, what, holds);
  }

  /** To be called with the answer to a read that may return an old state, but not a wrong one. */
  sawPast(revision: number, what: string, holds: Sight["holds"]): void {
    this.#sights.push({ revision, what, holds });
  }

  /** To be called at the end. Compares all answers with the keys and returns the problems. */
  check(): readonly string[] {
    const keys = new Map<string, Key>();
    const sights = this.#sights.toSorted((a, b) => a.revision - b.revision);
    let at = 0;
    for (let revision = 1; revision <= this.last; revision += 1) {
      if (revision > 1) this.#apply(keys, revision);
      for (; sights[at]?.revision === revision; at += 1) {
        const { what, holds } = sights[at]!;
        if (!holds(keys)) this.problems.push(`at ${revision} it is not true that ${what}`);
      }
    }
    if (at < sights.length) {
      this.problems.push(`${sights[at]!.revision} was shown, the last is ${this.last}`);
    }
    for (const write of [...this.#writes.values(), ...this.#deletions]) {
      if (write.answer === null) continue;
      const { revision, hasEffect } = write.answer;
      const expected = hasEffect ? revision : 0;
      if (write.foundRevision === expected) continue;
      const where = write.foundRevision === 0 ? "lost" : `at ${write.foundRevision}`;
      this.problems.push(`${show(write)}, answered with ${revision}, is ${where}`);
    }
    return [...this.problems, ...this.leases.check()];
  }

  #apply(keys: Map<string, Key>, revision: number): void {
    const { changes, atMs } = this.#revisions[revision - 2]!;
    if (changes.length === 0 && this.ledger.placeholders.has(revision)) return;
    const value = changes.find((change) => change.value !== null)?.value ?? null;
    const write = value === null ? this.#deletionOf(revision, changes, keys) : this.#writeOf(value);
    if (write !== undefined) {
      if (!isSame(write.effect(keys), changes)) {
        this.problems.push(`${revision} is not all of ${show(write)}: ${inspect(changes)}`);
      }
      if (write.foundRevision !== 0) {
        this.problems.push(`${show(write)} is at ${write.foundRevision} and at ${revision}`);
      }
      if (revision <= write.floor) {
        this.problems.push(`${revision} was asked for after ${write.floor} was shown`);
      }
      write.foundRevision = revision;
    } else if (value !== null)
      this.problems.push(`${revision} has ${value.slice(0, 80)}, which nobody wrote`);
    else this.#leaseEnded(keys, revision, changes, atMs);
    for (const change of changes) applyChange(keys, revision, change);
  }

  /** The write to which a value belongs. All values of one request have the same beginning. */
  #writeOf(value: string): Write | undefined {
    return this.#writes.get(value.slice(0, value.indexOf("-")));
  }

  #deletionOf(revision: number, changes: readonly Change[], keys: Keys): Write | undefined {
    const answered = this.#deletions.find(
      ({ answer }) => answer?.hasEffect && answer.revision === revision,
    );
    if (answered !== undefined) return answered;
    const fits = ({ answer, floor, effect }: Write): boolean =>
      answer === null && floor < revision && isSame(effect(keys), changes);
    this.#candidates.set(revision, this.#deletions.filter(fits));
    return this.#unusedCandidate(revision, new Set());
  }

  /**
   * A candidate for this revision that explains no other revision. Deletions of different ranges
   * can have the same effect, so an earlier revision may hold the only candidate of this one. It
   * then takes another candidate of its own (an augmenting path of a bipartite matching).
   * Invariant: a deletion explains at most one revision.
   */
  #unusedCandidate(revision: number, tried: Set<Write>): Write | undefined {
    for (const write of this.#candidates.get(revision)!) {
      if (write.foundRevision === 0) return write;
      if (tried.has(write)) continue;
      tried.add(write);
      const substitute = this.#unusedCandidate(write.foundRevision, tried);
      if (substitute === undefined) continue;
      substitute.foundRevision = write.foundRevision;
      write.foundRevision = 0;
      return write;
    }
    return undefined;
  }

  /**
   * Checks a deletion that nobody requested. It must come from the end of a lease, and delete all
   * its keys.
   */
  #leaseEnded(keys: Keys, revision: number, changes: readonly Change[], atMs: number): void {
    const lease = keys.get(changes[0]!.key)?.lease ?? 0n;
    const attached = [...keys].filter(([, key]) => key.lease === lease).map(([key]) => key);
    const gone = changes.map(({ key }) => key);
    if (lease === 0n || attached.toSorted().join() !== gone.join()) {
      this.problems.push(
        `${revision} deletes ${gone.join()}; lease ${lease} had ${attached.join()}`,
      );
    } else this.leases.ended(lease, atMs);
  }
}

function isSame(expected: readonly Change[], changes: readonly Change[]): boolean {
  return (
    expected.length === changes.length &&
    expected.every(({ key, value, lease }, at) => {
      const other = changes[at]!;
      return key === other.key && value === other.value && lease === other.lease;
    })
  );
}

function show({ value, floor }: Write): string {
  return value === null ? `a deletion asked for at ${floor}` : `write ${value}`;
}
