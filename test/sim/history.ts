import { utf8Text } from "../../src/base/testing/bytes.ts";
import type { KvStore } from "../../src/state/mvcc/store/store.ts";
import { newSpan } from "../../src/base/span.ts";
import { decodeKeyValue } from "../../src/proto/gen/mvccpb.ts";

/** A request that changes keys, with what its client knows about its result. */
export interface Write {
  /** Values are used only once in a run, so they identify the write. */
  readonly puts: readonly { readonly key: string; readonly value: string }[];
  readonly deletes: readonly string[];
  /** Revision in the acknowledgement; 0 when there was none. */
  ackRevision: number;
  /** Revision at which the write was found in the store; 0 before. */
  foundRevision: number;
}

/** The changes in a store, read through a client or directly. */
export interface StoredChanges {
  readonly currentRevision: number;
  changesAt(revision: number): readonly Change[];
}

/** A change of one key. */
export interface Change {
  readonly key: string;
  /** The new value; null for a deletion. */
  readonly value: string | null;
}

/** Records what clients did, and checks it against the store after a restart. */
export class History {
  readonly #byValue = new Map<string, Write>();
  readonly #acked = new Map<number, Write>();
  readonly #deleted = new Set<string>();
  /** The changes at each revision as earlier checks have found them, as text. */
  readonly #seen = new Map<number, string>();
  acknowledged = 0;

  invoked(write: Write): void {
    for (const { value } of write.puts) this.#byValue.set(value, write);
    for (const key of write.deletes) this.#deleted.add(key);
  }

  acked(write: Write, revision: number, hasEffect: boolean): void {
    this.acknowledged += 1;
    write.ackRevision = revision;
    if (hasEffect) this.#acked.set(revision, write);
  }

  /**
   * Checks the revisions from `from` on and returns the problems: acknowledged writes that are
   * missing, and changes that nobody requested.
   */
  check(shownNow: StoredChanges, from = 2): string[] {
    const problems: string[] = [];
    const last = shownNow.currentRevision;
    for (const [revision, write] of this.#acked) {
      if (revision > last)
        problems.push(`acknowledged revision ${revision} is lost: ${show(write)}`);
    }
    for (let revision = from; revision <= last; revision += 1) {
      const problem = this.#checkRevision(revision, shownNow.changesAt(revision));
      if (problem !== null) problems.push(problem);
    }
    return problems;
  }

  #checkRevision(revision: number, changes: readonly Change[]): string | null {
    if (changes.length === 0) return `revision ${revision} has no change`;
    const shown = JSON.stringify(changes);
    const seen = this.#seen.get(revision);
    const acked = this.#acked.get(revision);
    if (seen !== undefined && acked !== undefined && seen !== shown) {
      return `revision ${revision} was ${seen}, is ${shown}`;
    }
    this.#seen.set(revision, shown);
    if (acked !== undefined && !matches(acked, changes)) {
      return `revision ${revision} acknowledged ${show(acked)}, has ${shown}`;
    }
    return this.#checkOrigin(revision, changes);
  }

  /**
   * Checks that the changes of a revision are exactly those of one request, which appears only
   * once.
   */
  #checkOrigin(revision: number, changes: readonly Change[]): string | null {
    const put = changes.find((change) => change.value !== null);
    if (put === undefined) {
      const invented = changes.find((change) => !this.#deleted.has(change.key));
      return invented === undefined
        ? null
        : `revision ${revision} deletes ${invented.key}, nobody did`;
    }
    const write = this.#byValue.get(put.value!);
    if (write === undefined)
      return `revision ${revision} puts ${put.value!.slice(0, 80)}, nobody did`;
    if (!matches(write, changes)) {
      return `revision ${revision} has a part of ${show(write)}: ${JSON.stringify(changes)}`;
    }
    if (write.foundRevision !== 0 && write.foundRevision !== revision && write.ackRevision !== 0) {
      return `${show(write)} is at ${write.foundRevision} and at ${revision}`;
    }
    write.foundRevision = revision;
    return null;
  }
}

function matches(write: Write, changes: readonly Change[]): boolean {
  const expected: Change[] = [
    ...write.puts,
    ...write.deletes.map((key): Change => ({ key, value: null })),
  ];
  return (
    expected.length === changes.length &&
    expected.every((change, at) => {
      const other = changes[at]!;
      return change.key === other.key && change.value === other.value;
    })
  );
}

/** Reads the changes directly from a store. */
export function shownByStore(store: KvStore): StoredChanges {
  return {
    currentRevision: store.currentRevision,
    changesAt: (revision) => readChanges(store, revision),
  };
}

function readChanges(store: KvStore, revision: number): Change[] {
  const span = newSpan();
  const changes: Change[] = [];
  for (let sub = 0; ; sub += 1) {
    const kind = store.readChange(revision, sub, span);
    if (kind === null) return changes;
    const kv = decodeKeyValue(span.bytes, span.start, span.end);
    changes.push({ key: utf8Text(kv.key), value: kind === "put" ? utf8Text(kv.value) : null });
  }
}

function show(write: Write): string {
  return JSON.stringify({ puts: write.puts, deletes: write.deletes });
}
