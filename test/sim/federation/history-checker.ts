/** Records what members and clients have seen, and judges it. */
import { newSpan } from "../../../src/base/span.ts";
import type { Epoch } from "../../../src/proto/gen/federationpb.ts";
import { decodeKeyValue } from "../../../src/proto/gen/mvccpb.ts";
import type { KvStore } from "../../../src/state/mvcc/store/store.ts";
import { REVISION_BUMP } from "../../../src/federation/state.ts";
import { Violation } from "../seeds/violation.ts";

/** A restarted replica may take this long to learn from the primary that it has all writes. */
const CONFIRMATION_MS = 2000;

/** By key: `value@modRevision`. */
export type Keys = ReadonlyMap<string, string>;

/** A call that succeeded. */
export interface Answer {
  readonly kind: "write" | "read" | "renewal";
  readonly host: string;
  readonly callMs: number;
  readonly returnMs: number;
  /** The epoch of the member when it answered; for a renewal, of the lessor that granted it. */
  readonly epoch: number;
  /** 0 for a renewal. */
  readonly revision: number;
}

interface Revision {
  readonly keys: Keys;
  readonly text: string;
  /** When a member first had it, and in which epoch. */
  readonly atMs: number;
  readonly epoch: number;
}

/** The changes in one divergence report. */
export interface Report {
  /** Compaction may have removed the changes after the first revision, up to the second. */
  readonly compacted: readonly [number, number];
  readonly revisions: ReadonlySet<number>;
}

export function textOf(keys: Keys): string {
  return [...keys]
    .map(([key, value]) => `${key}=${value}`)
    .sort()
    .join(" ");
}

function wrong(message: string): never {
  throw new Violation("answer", message);
}

/**
 * Revisions are never reused, not even those of a lost tail. So one table holds every state that
 * any member ever had, and a history is linearizable if its revisions follow real time.
 */
export class HistoryChecker {
  readonly answers: Answer[] = [];
  readonly #revisions = new Map<number, Revision>();
  /** By key of a lease: the time up to which a renewal has promised that it stays. */
  readonly #promises = new Map<string, number>();

  /** Call when a member opens its store, and for each revision that it publishes. */
  published(host: string, store: KvStore, { atMs, epoch }: Pick<Revision, "atMs" | "epoch">): void {
    const { currentRevision: revision } = store;
    const keys = keysOf(store);
    const text = textOf(keys);
    const known = this.#revisions.get(revision);
    if (known === undefined) this.#revisions.set(revision, { keys, text, atMs, epoch });
    else if (known.text !== text)
      wrong(`${host} has revision ${revision} as\n${text}\nnot\n${known.text}`);
  }

  /** The keys at a revision that a client was told of. */
  at(revision: number): Keys {
    return this.#revisions.get(revision)?.keys ?? wrong(`no member had revision ${revision}`);
  }

  promised(key: string, untilMs: number): void {
    this.#promises.set(key, Math.max(untilMs, this.#promises.get(key) ?? 0));
  }

  /** `epochs`: the surviving history. Returns the number of acknowledged writes that are lost. */
  judge(epochs: readonly Epoch[], reports: readonly Report[]): number {
    const isLost = (revision: number): boolean =>
      epochs.some(({ lossless, number, previousNumber, revision: fork }) => {
        const bumped = fork + REVISION_BUMP * (number - previousNumber);
        return !lossless && number > 1 && revision > fork && revision < bumped;
      });
    this.#checkRealTime();
    this.#checkLossless(epochs.filter(({ lossless }) => lossless));
    this.#checkSurvivors(
      [...this.#revisions].filter(([at]) => !isLost(at)).sort(([a], [b]) => a - b),
    );
    const lost = this.answers.filter(({ kind, revision }) => kind === "write" && isLost(revision));
    for (const { revision, host } of lost) {
      const isTold = reports.some(
        ({ revisions, compacted: [after, last] }) =>
          revisions.has(revision) || (revision > after && revision <= last),
      );
      if (!isTold) wrong(`revision ${revision}, acknowledged by ${host}, is lost and in no report`);
    }
    return lost.length;
  }

  /**
   * The further rules of synchronous mode: no epoch loses anything. A standby may bump the revision
   * only after a restart, which it cannot tell from a rollback (docs/design/standbys.md).
   * `restartsMsOf` gives the times at which the cluster with that site id has restarted a replica.
   */
  judgeSynchronous(
    epochs: readonly Epoch[],
    restartsMsOf: (site: number) => readonly number[],
  ): void {
    const bumped = epochs.slice(1).filter(({ lossless }) => !lossless);
    this.#checkLossless(bumped);
    for (const { number, primary, revision: fork } of bumped) {
      const [, { atMs }] = [...this.#revisions].find(([revision]) => revision > fork)!;
      const write = this.answers.findLast((each) => each.kind === "write" && each.returnMs < atMs);
      const sinceMs = (write?.returnMs ?? 0) - CONFIRMATION_MS;
      if (restartsMsOf(primary).some((ms) => ms >= sinceMs && ms <= atMs)) continue;
      wrong(`epoch ${number} bumps in synchronous mode without a restart since ${sinceMs} ms`);
    }
  }

  /** A call that begins after an answer gets no older epoch and no older revision. */
  #checkRealTime(): void {
    const returned = this.answers.toSorted((a, b) => a.returnMs - b.returnMs);
    let next = 0;
    let newest = returned[0]!;
    let latest = returned[0]!;
    for (const answer of this.answers.toSorted((a, b) => a.callMs - b.callMs)) {
      for (; next < returned.length && returned[next]!.returnMs < answer.callMs; next += 1) {
        if (returned[next]!.revision > newest.revision) newest = returned[next]!;
        if (returned[next]!.epoch > latest.epoch) latest = returned[next]!;
      }
      if (next === 0) continue;
      const tell = (before: Answer): string =>
        `${JSON.stringify(answer)} began after ${JSON.stringify(before)}`;
      if (answer.epoch < latest.epoch) wrong(`an old primary has answered: ${tell(latest)}`);
      const least = newest.revision + (answer.kind === "write" ? 1 : 0);
      if (answer.kind !== "renewal" && answer.revision < least)
        wrong(`not linearizable: ${tell(newest)}`);
    }
  }

  /** Each of `epochs` began with everything that was visible anywhere in the epoch before. */
  #checkLossless(epochs: readonly Epoch[]): void {
    for (const { number, previousNumber, revision: fork } of epochs) {
      for (const [revision, { epoch }] of this.#revisions) {
        const isBump = revision - fork >= REVISION_BUMP;
        if (epoch !== previousNumber || revision <= fork || isBump) continue;
        wrong(`epoch ${number} must be lossless, and lacks revision ${revision}`);
      }
    }
  }

  /** No gap, no write twice, no torn transaction, and no lease that ends before its time. */
  #checkSurvivors(revisions: readonly (readonly [number, Revision])[]): void {
    const written = new Set<string>();
    for (let at = 1; at < revisions.length; at += 1) {
      const [previous, before] = revisions[at - 1]!;
      const [revision, { keys, atMs }] = revisions[at]!;
      const step = revision - previous;
      if (step !== 1 && step % REVISION_BUMP !== 0)
        wrong(`revision ${revision} follows ${previous}`);
      if (keys.get("left") !== keys.get("right"))
        wrong(`revision ${revision} is half a transaction`);
      for (const [key, value] of keys) {
        if (before.keys.get(key) === value) continue;
        const write = `${key}=${value.split("@")[0]}`;
        if (written.has(write)) wrong(`${write} was applied again at revision ${revision}`);
        written.add(write);
      }
      for (const key of before.keys.keys()) {
        const untilMs = this.#promises.get(key) ?? 0;
        if (!keys.has(key) && atMs < untilMs)
          wrong(`${key} ended at ${atMs} ms, before ${untilMs}`);
      }
    }
  }
}

export function keysOf(store: KvStore): Keys {
  const keys = new Map<string, string>();
  const cursor = store.newCursor();
  const stored = newSpan();
  cursor.open(
    { key: newSpan(Uint8Array.of(0)), end: newSpan(Uint8Array.of(0)) },
    store.currentRevision,
  );
  while (cursor.next()) {
    store.readKeyValue(cursor, stored);
    const { key, value, modRevision } = decodeKeyValue(stored.bytes, stored.start, stored.end);
    keys.set(nameOf(key), `${nameOf(value)}@${modRevision}`);
  }
  return keys;
}

/** A key or value as text, without the spaces that make a value large. */
export function nameOf(bytes: Uint8Array): string {
  let text = "";
  for (let at = 0; at < bytes.length && bytes[at] !== 0x20; at += 1)
    text += String.fromCharCode(bytes[at]!);
  return text;
}
