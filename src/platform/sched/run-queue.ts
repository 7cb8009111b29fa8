import type { DiskWait } from "../disk-reads.ts";
import { Queue } from "../../base/queue.ts";

/**
 * What a task needs after a step. Every outcome is truthy, so compare it with a name.
 *
 * - `"again"`: the task can continue at once, and stays in the queue.
 * - `"done"`: the task has no work left, and leaves the queue. New work may add it again.
 * - `"asleep"`: the task waits for an event, such as a timer, and leaves the queue. The handler of
 *   that event must add it again. A task must not wait by returning `"again"`, because the
 *   simulator's time stands still while a task is queued.
 * - A DiskWait: the task gets its next step when the wait is over, or when it is added again.
 */
export type StepOutcome = "again" | "done" | "asleep" | DiskWait;

/** Work that is done in short steps, so that it does not block the event loop. */
export interface Task {
  /** Works for well below a millisecond, or until `deadlineMs`. Both times are monotonic. */
  step(deadlineMs: number, nowMs: number): StepOutcome;
  /** Receives what `step` has thrown. Without it, the error goes to the event loop. */
  onError?(error: unknown): void;
}

/** A position in the queue. `task` is null once the task is dropped. */
interface Slot {
  task: Task | null;
}

/**
 * Tasks that run round robin. A run queue is itself a task, so queues nest, and all tasks of an
 * inner queue together get as many steps as one task of the outer queue:
 *
 *     priority ─┬─ replica 1 ─┬─ compaction
 *               │             └─ client A ─── range, range, range
 *               └─ replica 2 ─── client B ─── range
 */
export class RunQueue implements Task {
  readonly #slots = new Queue<Slot>();
  readonly #slotOf = new Map<Task, Slot>();
  /** The tasks that wait for the disk, each with the function that cancels its wake-up. */
  readonly #parked = new Map<Task, () => void>();
  readonly #onRunnable: (queue: RunQueue) => void;
  readonly #onEmpty: (() => void) | undefined;
  /** The task whose step is running, unless that step has dropped it. */
  #running: Task | null = null;

  /** `onRunnable` must arrange for a call of `step`. `onEmpty` follows a step that left no task. */
  constructor(onRunnable: (queue: RunQueue) => void, onEmpty?: () => void) {
    this.#onRunnable = onRunnable;
    this.#onEmpty = onEmpty;
  }

  get size(): number {
    return this.#slotOf.size;
  }

  /** Appends `task`, unless it is queued already. */
  add(task: Task): void {
    if (this.#slotOf.has(task)) return;
    this.#unpark(task);
    const slot = { task };
    this.#slotOf.set(task, slot);
    this.#slots.push(slot);
    this.#onRunnable(this);
  }

  /** Removes `task` in amortized constant time, and keeps no reference to it. */
  drop(task: Task): void {
    if (this.#running === task) this.#running = null;
    // The step that follows reports an empty queue.
    if (this.#unpark(task)) this.#onRunnable(this);
    const slot = this.#slotOf.get(task);
    if (slot === undefined) return;
    this.#slotOf.delete(task);
    slot.task = null;
    if (this.#slots.size <= 2 * this.size) return;
    for (let left = this.#slots.size; left > 0; left -= 1) {
      const next = this.#slots.shift()!;
      if (next.task !== null) this.#slots.push(next);
    }
  }

  /**
   * Runs one step of the first task. A task that throws is dropped; the others stay runnable.
   * The outcome is always "done", because the queue asks for each step through `onRunnable`.
   */
  step(deadlineMs: number, nowMs: number): "done" {
    const task = this.#shift();
    this.#running = task;
    try {
      const outcome = task === null ? "done" : task.step(deadlineMs, nowMs);
      if (outcome === "done" || outcome === "asleep" || this.#running === null) return "done";
      if (outcome === "again" || outcome.isOver) this.add(this.#running);
      else this.#park(this.#running, outcome);
    } catch (error) {
      if (task?.onError === undefined) throw error;
      task.onError(error);
    } finally {
      this.#running = null;
      if (this.size > 0) this.#onRunnable(this);
      else if (this.#parked.size === 0) this.#onEmpty?.();
    }
    return "done";
  }

  /** Drops all tasks. */
  clear(): void {
    this.#running = null;
    this.#slots.clear();
    this.#slotOf.clear();
    for (const task of this.#parked.keys()) this.#unpark(task);
  }

  #park(task: Task, wait: DiskWait): void {
    if (this.#slotOf.has(task)) return;
    const wake = (): void => this.add(task);
    wait.listen(wake);
    this.#parked.set(task, () => wait.forget(wake));
  }

  /** Returns false if the task was not waiting. */
  #unpark(task: Task): boolean {
    if (this.#parked.size === 0) return false;
    this.#parked.get(task)?.();
    return this.#parked.delete(task);
  }

  #shift(): Task | null {
    while (this.#slots.size > 0) {
      const { task } = this.#slots.shift()!;
      if (task === null) continue;
      this.#slotOf.delete(task);
      return task;
    }
    return null;
  }
}
