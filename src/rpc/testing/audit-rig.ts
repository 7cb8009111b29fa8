import { MetricsRegistry } from "../../base/metrics/registry.ts";
import type { Clock } from "../../platform/clock.ts";
import type { LogFile } from "../../platform/log-file.ts";
import type { Logger } from "../../platform/logger.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";

/** A log file in memory that can stall and fill up. */
class MemoryLogFile implements LogFile {
  freeBytes = Infinity;
  isStalled = false;
  isClosed = false;
  readonly #clock: Clock;
  readonly #chunks: Uint8Array[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get text(): string {
    return Buffer.concat(this.#chunks).toString();
  }

  write(bytes: Uint8Array, done: (error: Error | null, unwritten: Uint8Array) => void): void {
    this.#clock.startTimer(1, () => {
      if (this.isStalled) return this.write(bytes, done);
      const count = Math.min(bytes.length, this.freeBytes);
      this.freeBytes -= count;
      this.#chunks.push(bytes.subarray(0, count));
      done(count < bytes.length ? new Error("ENOSPC") : null, bytes.subarray(count));
    });
  }

  close(): Promise<void> {
    this.isClosed = true;
    return this.isStalled ? new Promise(() => {}) : Promise.resolve();
  }
}

/** Parses JSON lines. */
export function parseLines(text: string): Record<string, unknown>[] {
  return text
    .split("\n")
    .slice(0, -1)
    .map((line) => JSON.parse(line) as Record<string, unknown>);
}

/** A platform and a file for an audit log. `logged` is the server log. */
export function auditRig(clock: Clock, capBytes = 2 ** 22) {
  const logged: string[] = [];
  const logger: Logger = {
    enabled: () => true,
    log: (_level, message, fields) => logged.push(`${message} ${JSON.stringify(fields)}`),
    with: () => logger,
  };
  const memory = new MemoryBudget(Infinity, { audit: capBytes });
  return {
    clock,
    logger,
    logged,
    memory,
    metrics: new MetricsRegistry(),
    file: new MemoryLogFile(clock),
  };
}
