/**
 * All changes of a run, as watchers have first seen them. Every acknowledgement and every reply is
 * compared with this history, so an intact value at the wrong revision is found too.
 */
import { utf8Text } from "../../../src/base/testing/bytes.ts";
import { identify, WrongAnswer } from "./values.ts";

/** The fields that are checked, of a key as any client returns it. */
export interface Pair {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly modRevision: number;
  /** 0 for a deletion. */
  readonly version: number;
}

/** A put or a deletion, without the bytes of its value. */
export interface Change {
  readonly key: string;
  readonly revision: number;
  /** The result of `identify`; null for a deletion. */
  readonly value: string | null;
}

/** Checks the bytes of the pair's value. @throws WrongAnswer. */
export function changeOf(pair: Pair): Change {
  const key = utf8Text(pair.key);
  const value = pair.version === 0 ? null : identify(key, pair.value);
  return { key, revision: pair.modRevision, value };
}

/** Compares two lists by their JSON. @throws WrongAnswer with the first difference. */
export function expectSame<T>(what: string, found: readonly T[], expected: readonly T[]): void {
  for (let at = 0; at < Math.max(found.length, expected.length); at += 1) {
    const foundText = JSON.stringify(found[at]);
    const expectedText = JSON.stringify(expected[at]);
    if (foundText === expectedText) continue;
    throw new WrongAnswer(`${what}: item ${at} is ${foundText} instead of ${expectedText}`);
  }
}

/** A reply may be ahead of the watcher. Its check then runs in a later call of `record`. */
export class History {
  /** The history is complete up to this revision. */
  revision = 1;
  readonly #changes: Change[] = [];
  readonly #changesByKey = new Map<string, Change[]>();
  #waiting: { readonly revision: number; readonly check: () => void }[] = [];

  /** The number of checks that wait for their revision. */
  get waitingChecks(): number {
    return this.#waiting.length;
  }

  /** Adds the changes of whole revisions. @throws WrongAnswer from a check that has waited. */
  record(changes: readonly Change[]): void {
    for (const change of changes) {
      const ofKey = this.#changesByKey.get(change.key) ?? [];
      ofKey.push(change);
      this.#changesByKey.set(change.key, ofKey);
      this.#changes.push(change);
      this.revision = change.revision;
    }
    const waiting = this.#waiting;
    this.#waiting = [];
    for (const { revision, check } of waiting) this.when(revision, check);
  }

  /** Runs `check` as soon as the history has reached `revision`. */
  when(revision: number, check: () => void): void {
    if (revision <= this.revision) check();
    else this.#waiting.push({ revision, check });
  }

  /** The last put of each key with `prefix` that exists at `revision`, ordered by key. */
  stateAt(prefix: string, revision: number): Change[] {
    const keys = [...this.#changesByKey.keys()].filter((key) => key.startsWith(prefix));
    return keys.sort().flatMap((key) => {
      const last = this.#changesByKey.get(key)!.findLast((each) => each.revision <= revision);
      return last === undefined || last.value === null ? [] : [last];
    });
  }

  /** The changes of the keys with `prefix`, in the revisions `first` to `last`. */
  between(prefix: string, first: number, last: number): Change[] {
    return this.#changes.filter(
      ({ key, revision }) => revision >= first && revision <= last && key.startsWith(prefix),
    );
  }

  /** Checks that `pairs` are exactly the keys with `prefix` at `revision`. */
  expectState(what: string, prefix: string, revision: number, pairs: readonly Pair[]): void {
    const found = pairs.map(changeOf);
    this.when(revision, () => {
      expectSame(`${what} of ${prefix} at ${revision}`, found, this.stateAt(prefix, revision));
    });
  }

  /** Checks that the put that was acknowledged with `revision` has stored `value`. */
  expectPut(key: string, revision: number, value: Uint8Array): void {
    const sent = { key, revision, value: identify(key, value) };
    this.when(revision, () => expectSame("acknowledged put", this.stateAt(key, revision), [sent]));
  }
}
