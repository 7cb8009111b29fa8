import { Queue } from "../../base/queue.ts";
import { utcText } from "../../base/text.ts";
import type { TimerHandle } from "../../platform/clock.ts";
import type { LogFile } from "../../platform/log-file.ts";
import { LogThrottle } from "../../platform/log-throttle.ts";
import type { Counter } from "../../platform/metrics.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import { RETRY_MS } from "../../platform/sched/retry.ts";

/** Characters in one write: more than an event-loop iteration produces, and 1 ms to encode. */
const BATCH_CHARS = 1024 * 1024;
/** The most that a character takes in a string. */
export const CHAR_BYTES = 2;
/** How long a graceful shutdown waits for the file, in ms. */
const CLOSE_TIMEOUT_MS = 2000;
/** The least time between two warnings with the same text in the server log, in ms. */
const WARNING_INTERVAL_MS = 60_000;

/** What the audit log needs of its process. */
export type AuditPlatform = Pick<ProcessPlatform, "clock" | "logger" | "metrics" | "memory">;

/**
 * Queues lines for the audit file. Failed writes are repeated, so lines are lost only when the
 * queue is full, or at shutdown.
 *
 * Invariant: each gap in the file is marked, in its place, by a line with the number of records.
 */
export class AuditWriter {
  readonly #platform: AuditPlatform;
  readonly #file: LogFile;
  readonly #memory: MemoryAccount;
  readonly #queue = new Queue<string>();
  readonly #records: Counter;
  readonly #drops: Counter;
  readonly #errors: Counter;
  readonly #logThrottle = new LogThrottle(WARNING_INTERVAL_MS);
  /** The lines being written; null while the writer is idle. */
  #batch: { readonly lines: number; readonly chars: number } | null = null;
  /** Records dropped since the last queued line. */
  #gap = 0;
  #retry: TimerHandle = 0;
  #onIdle: (() => void) | null = null;
  #isClosed = false;

  constructor(platform: AuditPlatform, file: LogFile) {
    const counter = (name: string, help: string) => platform.metrics.counter({ name, help });
    this.#platform = platform;
    this.#file = file;
    this.#memory = platform.memory.account("audit");
    this.#records = counter("skein_audit_records_total", "Audit records, written or not.");
    this.#drops = counter("skein_audit_dropped_records_total", "Audit records that were lost.");
    this.#errors = counter("skein_audit_write_errors_total", "Failed writes to the audit log.");
  }

  /** Appends a line, which must end with a newline, or drops it. Never waits. */
  append(line: string): void {
    if (this.#isClosed) return;
    this.#records.add(1);
    // The fixed cap: a client that uses up the total budget must not silence the audit log.
    const { usedBytes, capBytes } = this.#memory;
    const isFull = this.#gap > 0 || usedBytes + line.length * CHAR_BYTES > capBytes;
    if (isFull && this.#batch !== null) {
      this.#drops.add(1);
      this.#gap += 1;
      return this.#warn("the audit log is dropping records");
    }
    this.#enqueue(line);
    if (this.#batch === null) this.#writeBatch();
  }

  /** Writes the queued lines and closes the file. Resolves within CLOSE_TIMEOUT_MS. */
  close(): Promise<void> {
    const { clock, logger } = this.#platform;
    return new Promise((resolve) => {
      const closeFile = (): void => {
        if (this.#isClosed) return;
        this.#isClosed = true;
        clock.cancelTimer(this.#retry);
        void this.#file.close().then(() => resolve(clock.cancelTimer(timer)));
      };
      const timer = clock.startTimer(CLOSE_TIMEOUT_MS, () => {
        const records = (this.#batch?.lines ?? 0) + this.#queue.size + this.#gap;
        if (records > 0) logger.log("error", "audit records were lost at shutdown", { records });
        closeFile();
        resolve();
      });
      this.#onIdle = closeFile;
      if (this.#batch === null) closeFile();
    });
  }

  #enqueue(line: string): void {
    this.#memory.take(line.length * CHAR_BYTES);
    this.#queue.push(line);
  }

  #writeBatch(): void {
    let text = "";
    let lines = 0;
    for (; this.#queue.size > 0 && text.length < BATCH_CHARS; lines++) text += this.#queue.shift()!;
    this.#batch = { lines, chars: text.length };
    this.#file.write(new TextEncoder().encode(text), this.#written);
  }

  readonly #written = (error: Error | null, unwritten: Uint8Array): void => {
    if (this.#isClosed) return;
    const { clock } = this.#platform;
    if (error !== null) {
      this.#errors.add(1);
      this.#warn("cannot write the audit log", error.message);
      this.#retry = clock.startTimer(RETRY_MS.background, () =>
        this.#file.write(unwritten, this.#written),
      );
      return;
    }
    this.#memory.release(this.#batch!.chars * CHAR_BYTES);
    this.#batch = null;
    if (this.#gap > 0) {
      this.#enqueue(`${JSON.stringify({ time: utcText(clock.wallMs()), dropped: this.#gap })}\n`);
      this.#gap = 0;
    }
    if (this.#queue.size > 0) this.#writeBatch();
    else this.#onIdle?.();
  };

  #warn(message: string, error?: string): void {
    const { clock, logger } = this.#platform;
    const omitted = this.#logThrottle.admit(clock.monotonicMs(), message);
    if (omitted === null) return;
    const remedy = "Check the free space, speed and permissions of the --audit-log directory.";
    logger.log("warn", message, { error, remedy, ...omitted });
  }
}
