import type { Client } from "../../../src/client/index.ts";
import { findViolation, type Operation } from "../../../src/sim/checker/register.ts";
import { type Change, History, type Write } from "../../sim/history.ts";

const NEVER = Number.POSITIVE_INFINITY;
/** The value of a key that was never written. */
export const NOTHING = 0;
const text = new TextDecoder();

/** A write that a client has requested. */
export interface RequestedWrite {
  readonly key: string;
  readonly value: number;
  /** The value that the key must have for the write to happen; null when it happens in any case. */
  readonly expected: number | null;
  readonly callMs: number;
  readonly write: Write;
}

/** Records what clients requested and what they were told. Each key holds a number. */
export class Ledger {
  readonly #history = new History();
  readonly #operations = new Map<string, Operation[]>();
  readonly #acked: Write[] = [];
  #lastValue = NOTHING;
  reads = 0;
  inDoubt = 0;

  get acknowledged(): number {
    return this.#history.acknowledged;
  }

  /** Acknowledged writes that `verify` has found at their revisions. */
  get verified(): number {
    return this.#acked.filter((write) => write.foundRevision === write.ackRevision).length;
  }

  /** To be called before a write to `key`. Chooses its value, which is used only once. */
  ask(key: string, expected: number | null): RequestedWrite {
    this.#lastValue += 1;
    const value = this.#lastValue;
    const puts = [{ key, value: String(value) }];
    const write: Write = { puts, deletes: [], ackRevision: 0, foundRevision: 0 };
    this.#history.invoked(write);
    return { key, value, expected, callMs: performance.now(), write };
  }

  /** To be called when the write was acknowledged. */
  wrote({ key, value, expected, callMs, write }: RequestedWrite, revision: number): void {
    this.#history.acked(write, revision, true);
    this.#acked.push(write);
    this.#add(key, { callMs, returnMs: performance.now(), reads: expected, writes: value });
  }

  /** To be called when the write failed; it may have happened. */
  lost({ key, value, expected, callMs }: RequestedWrite): void {
    this.inDoubt += 1;
    this.#add(key, { callMs, returnMs: NEVER, reads: expected, writes: value });
  }

  /** To be called after a read that began at `callMs` and returned `value`. */
  read(key: string, value: number, callMs: number): void {
    this.reads += 1;
    this.#add(key, { callMs, returnMs: performance.now(), reads: value, writes: null });
  }

  /**
   * Compares the record with all changes up to `revision`, which `client` reads through a watch.
   * @throws Error when a write is missing, happened twice or was never requested, or when the
   * history is not linearizable. Revisions before `from` may hold other keys.
   */
  async verify(client: Client, prefix: string, revision: number, from = 2): Promise<void> {
    const changes = new Map<number, Change[]>();
    for await (const batch of client.watch(prefix, { prefix: true, startRevision: 1 })) {
      for (const { kv } of batch.events) {
        const change = { key: text.decode(kv.key), value: text.decode(kv.value) };
        changes.set(kv.modRevision, [...(changes.get(kv.modRevision) ?? []), change]);
      }
      if (changes.has(revision)) break;
    }
    const shown = {
      currentRevision: revision,
      changesAt: (at: number): readonly Change[] => changes.get(at) ?? [],
    };
    const problems = this.#history.check(shown, from);
    for (const [key, operations] of this.#operations) {
      const violation = findViolation(operations, NOTHING);
      if (violation !== null) problems.push(`${key}: no order explains ${show(violation)}`);
    }
    if (problems.length > 0) throw new Error(problems.slice(0, 5).join("\n"));
  }

  #add(key: string, operation: Operation): void {
    const operations = this.#operations.get(key);
    if (operations === undefined) this.#operations.set(key, [operation]);
    else operations.push(operation);
  }
}

function show({ callMs, returnMs, reads, writes }: Operation): string {
  return `read ${reads}, write ${writes}, from ${callMs} to ${returnMs} ms`;
}
