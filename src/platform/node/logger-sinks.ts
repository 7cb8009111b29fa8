import fs from "node:fs";
import type { LogRotation } from "../log-file.ts";
import { NodeLogFile, openLogFile } from "./log-file.ts";
import { openNonBlocking } from "./process/stdio.ts";
import { clearTimeout, queueMicrotask, setTimeout } from "../../base/node/real-time.ts";

/** Maximum characters queued per output. Further lines are dropped. */
const QUEUE_CHARS_MAX = 4 * 1024 * 1024;
/** How long an exiting process waits for its outputs to drain, in ms. */
const CLOSE_TIMEOUT_MS = 1000;

const STANDARD_FDS: ReadonlyMap<string, 1 | 2> = new Map([
  ["default", 2],
  ["stderr", 2],
  ["systemd/journal", 2],
  ["stdout", 1],
]);

/** The outputs of a log: each line goes to all of them. */
export class LineSinks {
  readonly #sinks: readonly LineSink[];
  readonly #convert: ((line: string) => string) | null;

  /**
   * `outputs` as in `NodeLoggerOptions`; `convert` changes each line. @throws Error when a file
   * cannot be opened.
   */
  constructor(
    outputs: readonly string[],
    convert: ((line: string) => string) | null,
    rotation: LogRotation | null,
  ) {
    this.#convert = convert;
    this.#sinks = outputs.map((output) => new LineSink(openOutput(output, rotation)));
  }

  write(line: string): void {
    const text = this.#convert === null ? line : this.#convert(line);
    for (const sink of this.#sinks) sink.write(text);
  }

  /**
   * Writes everything that is queued, and closes. Resolves after at most `CLOSE_TIMEOUT_MS`; never
   * rejects.
   */
  async close(): Promise<void> {
    const { promise: timeout, resolve } = Promise.withResolvers<void>();
    const timer = setTimeout(resolve, CLOSE_TIMEOUT_MS);
    await Promise.race([Promise.all(this.#sinks.map((sink) => sink.close())), timeout]);
    clearTimeout(timer);
  }

  /**
   * Writes everything that is queued with blocking calls, for at most `CLOSE_TIMEOUT_MS`; the rest
   * is lost.
   */
  flush(): void {
    for (const sink of this.#sinks) sink.flush();
  }
}

/**
 * Opens an output: a standard one by its name, otherwise a file. @throws Error when it cannot be
 * opened.
 */
function openOutput(output: string, rotation: LogRotation | null): NodeLogFile {
  const standard = STANDARD_FDS.get(output);
  if (standard === undefined) {
    return rotation === null
      ? new NodeLogFile(fs.openSync(output, "a"))
      : openLogFile(output, rotation);
  }
  // A thread that waits for a full pipe would keep the process from ending.
  return new NodeLogFile(openNonBlocking(standard));
}

/**
 * One output, written asynchronously. A failure such as a closed pipe or a full disk drops lines
 * but never stops the member.
 */
class LineSink {
  readonly #file: NodeLogFile;
  #queue = "";
  #isWriting = false;
  #closing: Promise<void> | null = null;
  #closed: () => void = () => {};

  constructor(file: NodeLogFile) {
    this.#file = file;
  }

  write(text: string): void {
    if (this.#closing !== null || this.#queue.length + text.length > QUEUE_CHARS_MAX) return;
    this.#queue += text;
    if (this.#isWriting) return;
    this.#isWriting = true;
    // Not at once: `flush` cannot take a line back from the thread pool, and an exit would lose it.
    queueMicrotask(() => this.#next());
  }

  /** Accepts no more lines; resolves when everything queued is written. */
  close(): Promise<void> {
    if (this.#closing !== null) return this.#closing;
    this.#closing = new Promise((resolve) => {
      this.#closed = resolve;
    });
    if (!this.#isWriting) this.#next();
    return this.#closing;
  }

  flush(): void {
    this.#file.writeSync(this.#takeQueue(), CLOSE_TIMEOUT_MS);
  }

  #next(): void {
    this.#isWriting = this.#queue !== "";
    if (this.#isWriting) this.#file.write(this.#takeQueue(), () => this.#next());
    else if (this.#closing !== null) void this.#file.close().then(this.#closed);
  }

  #takeQueue(): Uint8Array {
    const bytes = Buffer.from(this.#queue);
    this.#queue = "";
    return bytes;
  }
}
