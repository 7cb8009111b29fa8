// Applies batches to the state machine, and remembers what the last checkpoint lacks. No I/O.

import { assert } from "../../../base/assert.ts";
import { Queue } from "../../../base/queue.ts";
import { FollowError } from "../../common/follow/failure.ts";
import type { Outcome, ZkMachine } from "../state/machine.ts";
import { BATCH_ENTRIES_MAX, type Checkpoint, decodeBatch, encodeNode } from "./formats.ts";
import { type Position, type RecordId, recordKey, ZkDataError } from "./formats.ts";

/** Writers wait while the log is this long. A starting instance replays it in a few seconds. */
export const LOG_MAX = { bytes: 32 * 1024 * 1024, batches: 32_768 } as const;

/**
 * A jump of the revision counts in full up to this length. The promotion of a standby skips 2^36
 * revisions, so 32 of them would otherwise use up all zxids.
 */
const JUMP_MAX = 2 ** 30;
/**
 * The rest of a jump is divided by this. A second restore of one backup has a higher bump, and must
 * begin with higher zxids. A bump by the clock then gains 1,500 revisions for each second.
 */
const JUMP_DIVISOR = 64;

/** A key of `log/`. */
export interface StoredBatch {
  readonly name: string;
  readonly revision: number;
  readonly value: Uint8Array;
}

/** What a new checkpoint has to store. It does not change when more batches are applied. */
export interface Capture {
  readonly checkpoint: Checkpoint;
  /** See `Checkpoint.delta`. */
  readonly covered: Record<string, number>;
  /** Keys with their values, or null for a deletion. They are encoded while they are iterated. */
  readonly writes: Iterable<[string, string | null]>;
}

/** A position, with the digest of the state there and the bytes of all batches up to it. */
interface Mark extends Position {
  readonly digest: number;
  readonly totalBytes: number;
}

/** The log as one instance has applied it. After any exception, the state must be loaded again. */
export class ZkLog {
  readonly machine: ZkMachine;
  #base: number;
  #origin: number;
  /** The position of the last checkpoint, followed by that of each later batch. */
  readonly #marks = new Queue<Mark>();
  /** For each instance with a batch after the checkpoint, the number of its last batch. */
  readonly #numbers = new Map<string, number>();
  /** What has changed since the checkpoint, with the revision of the last change. */
  readonly #changedNodes = new Map<string, number>();
  readonly #changedSessions = new Map<number, number>();
  #isApplying = false;
  readonly #captures: ((capture: Capture) => void)[] = [];

  /** `machine` must have the state of `checkpoint`. */
  constructor(
    machine: ZkMachine,
    { head, revision, batches, digest, base, origin = 0 }: Checkpoint,
  ) {
    this.machine = machine;
    this.#base = base;
    this.#origin = origin;
    this.#marks.push({ head, revision, batches, digest, totalBytes: 0 });
  }

  /** The last batch that is applied completely. */
  get position(): Position {
    return this.#last;
  }

  /** The number of batches that the last checkpoint covers. */
  get coveredBatches(): number {
    return this.#marks.peek()!.batches;
  }

  /** The size of the batches that no checkpoint covers. */
  get bytes(): number {
    return this.#last.totalBytes - this.#marks.peek()!.totalBytes;
  }

  /** The length of the log as a fraction of `LOG_MAX`; 0 if a checkpoint covers all of it. */
  get fullness(): number {
    return Math.max(this.bytes / LOG_MAX.bytes, (this.#marks.size - 1) / LOG_MAX.batches);
  }

  /** The zxid of the first entry of a batch with this revision. */
  zxidAt(revision: number): number {
    const counted = Math.min(revision, this.#revisionMax);
    const zxid = this.#base + (counted - this.#origin) * BATCH_ENTRIES_MAX;
    // No jump takes more than half of the zxids that are left.
    const room = Math.max(Number.MAX_SAFE_INTEGER - zxid, 0) / BATCH_ENTRIES_MAX / 2;
    const rest = Math.min((revision - counted) / JUMP_DIVISOR, room);
    return zxid + Math.floor(rest) * BATCH_ENTRIES_MAX;
  }

  /** Applies the next batch, one entry for each step. @throws FollowError after a missed batch. */
  *apply({ name, revision, value }: StoredBatch): Generator<Outcome, void> {
    assert(!this.#isApplying, "batches are applied one at a time");
    const { timeMs, entries } = decodeBatch(name, value);
    const [instance, number] = splitName(name);
    const last = this.#last;
    const previous = this.#numbers.get(instance) ?? number - 1;
    if (revision <= last.revision || number !== previous + 1) {
      throw new FollowError(`the batch ${name} is out of order`);
    }
    let zxid = this.zxidAt(revision);
    if (!Number.isSafeInteger(zxid + BATCH_ENTRIES_MAX)) {
      throw new ZkDataError("the tree has used up its zxids; copy its nodes to another --prefix");
    }
    if (revision > this.#revisionMax) {
      this.#base = zxid;
      this.#origin = revision;
    }
    this.#isApplying = true;
    this.#numbers.set(instance, number);
    for (const entry of entries) {
      const outcome = this.machine.apply(entry, { zxid: zxid++, timeMs, instance });
      for (const { before } of outcome.changes) this.#changedNodes.set(before.path, revision);
      if (outcome.session !== 0) this.#changedSessions.set(outcome.session, revision);
      yield outcome;
    }
    this.#marks.push({
      head: name,
      revision,
      batches: last.batches + 1,
      digest: this.machine.digest,
      totalBytes: last.totalBytes + value.length,
    });
    this.#isApplying = false;
    this.#captures.pop()?.(this.#capture());
  }

  /** True if `position` is that of the last checkpoint, or of a batch that was applied since. */
  includes({ head, revision, batches }: Position): boolean {
    const mark = this.#markOf(batches);
    return mark?.head === head && mark.revision === revision;
  }

  /** Forgets what a checkpoint covers. @throws FollowError unless the instance had its state. */
  cover(checkpoint: Checkpoint): void {
    const mark = this.#markOf(checkpoint.batches);
    if (!this.includes(checkpoint) || mark!.digest !== checkpoint.digest) {
      throw new FollowError("the state of this instance differs from the checkpoint");
    }
    if (this.#marks.peek() === mark) return;
    while (this.#marks.peek() !== mark) {
      this.#marks.shift();
      const [instance, number] = splitName(this.#marks.peek()!.head);
      if (this.#numbers.get(instance) === number) this.#numbers.delete(instance);
    }
    forgetUpTo(this.#changedNodes, checkpoint.revision);
    forgetUpTo(this.#changedSessions, checkpoint.revision);
  }

  /** Adds a key to the next checkpoint. Returns false if it was to be written anyway. */
  markChanged(id: RecordId): boolean {
    const changed: Map<RecordId, number> =
      typeof id === "string" ? this.#changedNodes : this.#changedSessions;
    if (changed.has(id)) return false;
    changed.set(id, this.#last.revision + 1);
    return true;
  }

  /** Calls `done` now, or at the end of the batch that is being applied. */
  capture(done: (capture: Capture) => void): void {
    if (this.#isApplying) this.#captures.push(done);
    else done(this.#capture());
  }

  get #revisionMax(): number {
    return Math.max(this.#last.revision, this.#origin) + JUMP_MAX;
  }

  get #last(): Mark {
    return this.#marks.at(this.#marks.size - 1)!;
  }

  #markOf(batches: number): Mark | undefined {
    const index = batches - this.#marks.peek()!.batches;
    return index < 0 ? undefined : this.#marks.at(index);
  }

  #capture(): Capture {
    const { tree, sessions, summary } = this.machine;
    const { head, revision, batches, digest } = this.#last;
    const paths = [...this.#changedNodes.keys()];
    const records = paths.map((path) => tree.get(path)?.record);
    const changed = [...this.#changedSessions.keys()].map((id) => [id, sessions.get(id)] as const);
    function* writes(): Generator<[string, string | null]> {
      for (const [id, session] of changed) {
        yield [recordKey(id), session ? JSON.stringify(session) : null];
      }
      for (const [at, record] of records.entries()) {
        yield [recordKey(paths[at]), record ? encodeNode(record) : null];
      }
    }
    return {
      checkpoint: {
        ...summary,
        head,
        revision,
        batches,
        digest,
        base: this.#base,
        origin: this.#origin,
      },
      covered: Object.fromEntries(this.#numbers),
      writes: writes(),
    };
  }
}

/** The parts of a batch's name. */
export function splitName(name: string): [instance: string, number: number] {
  const [instance, number] = name.split("/");
  return [instance, Number(number)];
}

function forgetUpTo<K>(changed: Map<K, number>, revision: number): void {
  for (const [key, changedAt] of changed) if (changedAt <= revision) changed.delete(key);
}
