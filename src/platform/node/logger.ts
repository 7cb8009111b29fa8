import { getCallSites } from "node:util";
import { withSlashes } from "./system.ts";
import pino from "pino";
import type { LogRotation } from "../log-file.ts";
import type { LogFields, Logger, LogLevel } from "../logger.ts";
import { LineSampler } from "./logger-sampler.ts";
import { LineSinks } from "./logger-sinks.ts";
import { redactUrls } from "../../base/secrets.ts";
import { wallMs } from "../../base/node/real-time.ts";

export interface NodeLoggerOptions {
  /** `default`, `stderr` or `stdout`, or paths of files. */
  readonly outputs: readonly string[];
  /** One of etcd's names. With `panic` and `fatal` only `fatal` writes anything. */
  readonly level: string;
  readonly format: "json" | "console";
  /** Applies to the outputs that are files. Default: no rotation. */
  readonly rotation?: LogRotation | null;
}

/** A logger with methods that only the program itself may use. */
export interface NodeLogger extends Logger {
  /** Writes the reason why the program stops, whatever the level is. */
  fatal(message: string, fields?: LogFields): void;
  /** Writes all lines and closes the outputs; then the process may end. */
  close(): Promise<void>;
  /** Flushes synchronously, best effort. Used when the process crashes. */
  flush(): void;
}

/** pino's levels for names of zap that it does not have. */
const PINO_LEVELS: Readonly<Record<string, string>> = { dpanic: "fatal", panic: "fatal" };

/**
 * Makes a logger that writes with pino, and with etcd's keys: level, ts, caller and msg.
 * Writing never blocks; when an output takes nothing and 4 MiB are queued, lines are lost.
 * @throws Error when a file cannot be opened.
 */
export function createNodeLogger(options: NodeLoggerOptions): NodeLogger {
  const convert = options.format === "console" ? consoleLine : null;
  const sinks = new LineSinks(options.outputs, convert, options.rotation ?? null);
  const logger = pino(
    {
      base: null,
      level: PINO_LEVELS[options.level] ?? options.level,
      timestamp: () => `,"ts":"${timestamp(new Date(wallMs()))}"`,
      formatters: { level: (label) => ({ level: label }) },
    },
    { write: (line) => sinks.write(redactUrls(line)) },
  );
  return new PinoLogger(logger, sinks, new LineSampler());
}

class PinoLogger implements NodeLogger {
  readonly #pino: pino.Logger;
  readonly #sinks: LineSinks;
  readonly #sampler: LineSampler;

  constructor(logger: pino.Logger, sinks: LineSinks, sampler: LineSampler) {
    this.#pino = logger;
    this.#sinks = sinks;
    this.#sampler = sampler;
  }

  enabled(level: LogLevel): boolean {
    return this.#pino.isLevelEnabled(level);
  }

  log(level: LogLevel, message: string, fields: LogFields = {}): void {
    if (!this.enabled(level) || !this.#sampler.admits(level, message, wallMs())) return;
    this.#pino[level]({ caller: caller(), ...writable(fields) }, message);
  }

  with(fields: LogFields): Logger {
    return new PinoLogger(this.#pino.child(writable(fields)), this.#sinks, this.#sampler);
  }

  fatal(message: string, fields: LogFields = {}): void {
    this.#pino.fatal({ caller: caller(), ...writable(fields) }, message);
  }

  close(): Promise<void> {
    return this.#sinks.close();
  }

  flush(): void {
    this.#sinks.flush();
  }
}

/** The place that called the logger, in zap's form: `folder/file.ts:line`. */
function caller(): string {
  const site = getCallSites(3).at(-1)!;
  return `${withSlashes(site.scriptName).split("/").slice(-2).join("/")}:${site.lineNumber}`;
}

/** Converts bigints to decimal strings, because JSON numbers cannot hold 64 bits exactly. */
function writable(fields: LogFields): LogFields {
  let copy: LogFields | null = null;
  for (const [key, value] of Object.entries(fields)) {
    if (typeof value !== "bigint") continue;
    copy ??= { ...fields };
    copy[key] = value.toString();
  }
  return copy ?? fields;
}

/** The time in Go's format `2006-01-02T15:04:05.000000Z0700`, in the time zone of the machine. */
export function timestamp(now: Date): string {
  const offsetMinutes = -now.getTimezoneOffset();
  const local = new Date(now.getTime() + offsetMinutes * 60_000).toISOString();
  const micros = `${local.slice(0, -1)}000`;
  if (offsetMinutes === 0) return `${micros}Z`;
  const size = Math.abs(offsetMinutes);
  const hours = String(Math.floor(size / 60)).padStart(2, "0");
  const minutes = String(size % 60).padStart(2, "0");
  return `${micros}${offsetMinutes < 0 ? "-" : "+"}${hours}${minutes}`;
}

/**
 * Converts a JSON line to the console format of zap: time, level and message, separated by tabs,
 * then the other fields as JSON. A line that is not JSON stays as it is.
 */
function consoleLine(line: string): string {
  let record: Record<string, unknown>;
  try {
    record = JSON.parse(line) as Record<string, unknown>;
  } catch {
    return line;
  }
  const { level, ts, msg, caller: _caller, ...fields } = record;
  const head = `${String(ts)}\t${String(level)}\t${String(msg)}`;
  const isEmpty = Object.keys(fields).length === 0;
  return isEmpty ? `${head}\n` : `${head}\t${JSON.stringify(fields)}\n`;
}
