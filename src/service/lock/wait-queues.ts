import { bytesToKeyText } from "../../base/text.ts";
import type { Scheduler, Task } from "../../platform/sched/scheduler.ts";
import type { RangeCursor } from "../../state/mvcc/store/store.ts";
import { keysBelow } from "./key-names.ts";
import { type Asker, Line, type LineContext, type Turn } from "./wait-queue.ts";

/** Keys that are checked before a line is made; most locks have one. */
const LOOK_KEYS = 16;
const LOOK_SKIPS = 64;

export interface LinesOptions extends Omit<LineContext, "onWork"> {
  readonly scheduler: Scheduler;
}

/**
 * Tells callers when their key is the oldest below a prefix, for locks and elections. Costs nothing
 * while nobody waits. When a key is deleted, one caller is woken, however many there are.
 */
export class Lines implements Task {
  readonly #options: LinesOptions;
  readonly #context: LineContext;
  readonly #lines = new Map<string, Line>();
  readonly #busy = new Set<Line>();
  readonly #cursor: RangeCursor;
  /** The line whose `step` is running. */
  #atWork: Line | null = null;
  #isStopped = false;

  constructor(options: LinesOptions) {
    this.#options = options;
    this.#cursor = options.store.newCursor();
    this.#context = { ...options, onWork: (line) => this.#wake(line) };
  }

  /** Number of prefixes for which callers wait. */
  get size(): number {
    return this.#lines.size;
  }

  /**
   * True when no key is older than `turn.from`. Otherwise `turn.first` is called when that becomes
   * true, but never while an entry is applied.
   */
  enter(prefix: Uint8Array, turn: Turn): boolean {
    if (this.#isFirst(prefix, turn.from)) return true;
    this.#line(prefix).wait(turn);
    return false;
  }

  /** Ends the wait of `turn`, if it waits. Returns what `Line.leave` does. */
  leave(turn: Turn): number {
    const { line } = turn;
    if (line === null) return 0;
    const behindRevision = line.leave(turn);
    if (line.isEmpty && line !== this.#atWork) this.#drop(line);
    return behindRevision;
  }

  /** Calls `asker.oldest` later. Returns the line, for `forget`. */
  ask(prefix: Uint8Array, asker: Asker): Line {
    const line = this.#line(prefix);
    line.ask(asker);
    return line;
  }

  /** Takes back an `ask` that has no answer yet. */
  forget(line: Line, asker: Asker): void {
    line.forget(asker);
    if (line.isEmpty && line !== this.#atWork) this.#drop(line);
  }

  /** Nobody is told any more. */
  stop(): void {
    this.#isStopped = true;
    for (const line of this.#lines.values()) line.close();
    this.#lines.clear();
    this.#busy.clear();
  }

  step(): boolean {
    for (const line of this.#busy) {
      this.#busy.delete(line);
      this.#atWork = line;
      const isIdle = line.step();
      this.#atWork = null;
      if (line.isEmpty) this.#drop(line);
      // Behind the others.
      else if (!isIdle) this.#busy.add(line);
      return false;
    }
    return true;
  }

  /** True when the key is surely the first; false also when it would take long to find out. */
  #isFirst(prefix: Uint8Array, createRevision: number): boolean {
    const cursor = this.#cursor;
    cursor.open(keysBelow(prefix), this.#options.store.currentRevision);
    cursor.skipsLeft = LOOK_SKIPS;
    for (let left = LOOK_KEYS; left > 0; left -= 1) {
      if (!cursor.next()) return !cursor.isPaused;
      if (cursor.createRevision < createRevision) return false;
    }
    return false;
  }

  #line(prefix: Uint8Array): Line {
    const text = bytesToKeyText(prefix);
    let line = this.#lines.get(text);
    if (line === undefined) {
      line = new Line(this.#context, prefix);
      this.#lines.set(text, line);
    }
    return line;
  }

  #drop(line: Line): void {
    line.close();
    this.#busy.delete(line);
    this.#lines.delete(bytesToKeyText(line.prefix));
  }

  #wake(line: Line): void {
    if (this.#isStopped) return;
    this.#busy.add(line);
    this.#options.scheduler.add(this);
  }
}
