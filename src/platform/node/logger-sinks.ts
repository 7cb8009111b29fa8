import fs from "node:fs";

/** Maximum characters queued per output. Further lines are dropped. */
const QUEUE_CHARS_MAX = 4 * 1024 * 1024;
/** Delay before retrying a write after EAGAIN, in ms. */
const RETRY_MS = 100;
/** How long an exiting process waits for its outputs to drain, in ms. */
const CLOSE_TIMEOUT_MS = 1000;

const STANDARD_FDS: ReadonlyMap<string, 1 | 2> = new Map([
  ["default", 2],
  ["stderr", 2],
  ["systemd/journal", 2],
  ["stdout", 1],
]);

const NO_BYTES = new Uint8Array(0);

/** The outputs of a log: each line goes to all of them. */
export class LineSinks {
  readonly #sinks: readonly LineSink[];
  readonly #convert: ((line: string) => string) | null;

  /**
   * `outputs` as in `NodeLoggerOptions`; `convert` changes each line. @throws Error when a file
   * cannot be opened.
   */
  constructor(outputs: readonly string[], convert: ((line: string) => string) | null) {
    this.#convert = convert;
    this.#sinks = outputs.map((output) => new LineSink(openOutput(output)));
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
function openOutput(output: string): number {
  const standard = STANDARD_FDS.get(output);
  if (standard === undefined) return fs.openSync(output, "a");
  // Using `process.stdout` makes writes to a full pipe fail instead of block. A blocked thread
  // would keep the process from ending.
  const stream = standard === 1 ? process.stdout : process.stderr;
  stream.on("error", () => {});
  return standard;
}

/**
 * One output, written asynchronously. A failure such as a closed pipe or a full disk drops lines
 * but never stops the member.
 */
class LineSink {
  readonly #fd: number;
  #queue = "";
  /** Bytes that are being written, or that the output has not taken yet. */
  #unwritten: Uint8Array = NO_BYTES;
  #isWriting = false;
  #retry: NodeJS.Timeout | undefined;
  #closing: Promise<void> | null = null;
  #closed: () => void = () => {};

  constructor(fd: number) {
    this.#fd = fd;
  }

  write(text: string): void {
    if (this.#closing !== null || this.#queue.length + text.length > QUEUE_CHARS_MAX) return;
    this.#queue += text;
    if (!this.#isWriting) this.#next();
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
    clearTimeout(this.#retry);
    // Skip the bytes of a write that is still in flight.
    let rest: Uint8Array = this.#retry === undefined ? NO_BYTES : this.#unwritten;
    rest = Buffer.concat([rest, Buffer.from(this.#queue)]);
    this.#queue = "";
    const untilMs = performance.now() + CLOSE_TIMEOUT_MS;
    while (rest.length > 0 && performance.now() < untilMs) {
      try {
        rest = rest.subarray(fs.writeSync(this.#fd, rest));
      } catch (error) {
        if (!isBusy(error)) return;
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, RETRY_MS);
      }
    }
  }

  #next(): void {
    this.#isWriting = this.#queue !== "";
    if (!this.#isWriting) {
      if (this.#closing !== null) this.#end();
      return;
    }
    this.#unwritten = Buffer.from(this.#queue);
    this.#queue = "";
    this.#send();
  }

  #end(): void {
    // The standard outputs belong to the process.
    if (this.#fd > 2) fs.closeSync(this.#fd);
    this.#closed();
  }

  #send(): void {
    this.#retry = undefined;
    fs.write(this.#fd, this.#unwritten, (error, written) => {
      if (error !== null && isBusy(error)) {
        this.#retry = setTimeout(() => this.#send(), RETRY_MS);
        return;
      }
      this.#unwritten = error === null ? this.#unwritten.subarray(written) : NO_BYTES;
      if (this.#unwritten.length > 0) this.#send();
      else this.#next();
    });
  }
}

function isBusy(error: unknown): boolean {
  return (error as NodeJS.ErrnoException).code === "EAGAIN";
}
