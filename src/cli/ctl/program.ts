import { readSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { ownManifest } from "../../platform/node/assets.ts";
import { endBySignal, exitProcess, programName, setProcessName } from "../../platform/node/host.ts";
import { isTerminal } from "../../platform/node/process/stdio.ts";
import {
  fileModeWarner,
  QueuedOutput,
  stderrIsTerminal,
  tolerateLostOutput,
  writeOut,
} from "../common/output.ts";
import {
  rawArguments,
  rawEnvironment,
  restoreStdioAtSignals,
  runAsChild,
} from "../common/process-one.ts";
import { startProgram } from "../common/start.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { bufferText, byteBuffer } from "../../base/text.ts";
import { omitTextForms } from "../../client/json.ts";
import type { Io } from "./io.ts";
import { log } from "./log.ts";
import { newFile } from "./new-file.ts";
import { runProgram, Signals } from "./processes.ts";
import { runCtl } from "./run.ts";
import { isReadByPerson } from "../common/terminal-errors.ts";

/**
 * After a longer run, V8's optimising compiler may be at work, and `process.exit` can deadlock with
 * it. Shorter runs save the milliseconds that `exitProcess` needs to load `node:ffi`.
 */
const SHORT_RUN_MS = 250;

/** The pause before an input that does not block is read again, in ms. */
const READ_RETRY_MS = 10;

/** Ctrl-C. */
const INTERRUPT_KEY = "\x03";
/** Ctrl-U. */
const ERASE_LINE_KEY = "\x15";
const ERASE_KEYS = "\b\x7f";
/** Enter, Ctrl-D and Ctrl-C. */
const ENDING_KEYS = `\r\n\x04${INTERRUPT_KEY}`;
/** The bytes of the last UTF-8 character, or else the last byte. */
const LAST_CHARACTER = /(?:[\xc2-\xf4][\x80-\xbf]{1,3}|[^])$/;

/** Reads standard input by bytes, by lines, or all of it. */
class StandardInput {
  #chunks: AsyncIterator<Buffer> | null = null;
  #rest = "";
  #ended = false;

  async #more(): Promise<boolean> {
    if (this.#ended) return false;
    this.#chunks ??= process.stdin[Symbol.asyncIterator]() as AsyncIterator<Buffer>;
    const next = await this.#chunks.next().catch(({ message }: Error) => {
      throw new ToolError(Exit.badInput, `standard input cannot be read: ${message}`);
    });
    if (next.done === true) this.#ended = true;
    else this.#rest += bufferText(next.value);
    return !this.#ended;
  }

  /** Like `#more`, but takes one byte, so that the next program can read the rest. */
  async #oneMore(): Promise<boolean> {
    if (this.#ended || this.#chunks !== null) return this.#more();
    const byte = Buffer.alloc(1);
    try {
      if (readSync(0, byte) === 0) this.#ended = true;
      else this.#rest += bufferText(byte);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "EAGAIN") await sleep(READ_RETRY_MS);
      else this.#ended = true;
    }
    return !this.#ended;
  }

  async readByte(): Promise<string | null> {
    while (this.#rest === "") if (!(await this.#more())) return null;
    const byte = this.#rest[0];
    this.#rest = this.#rest.slice(1);
    return byte;
  }

  async readLine(isShared = false): Promise<string | null> {
    for (;;) {
      const end = this.#rest.indexOf("\n");
      if (end >= 0) {
        const line = this.#rest.slice(0, end + 1);
        this.#rest = this.#rest.slice(end + 1);
        return line;
      }
      if (!(await (isShared ? this.#oneMore() : this.#more()))) return null;
    }
  }

  get unread(): string {
    return this.#rest;
  }

  async readAll(): Promise<string> {
    while (await this.#more());
    const all = this.#rest;
    this.#rest = "";
    return all;
  }
}

/** See `Io.promptSecret`. Node's `readline` cannot serve here, because it decodes what is typed. */
async function promptSecret(input: StandardInput, prompt: string): Promise<string> {
  if (!isTerminal(0)) {
    process.stdout.write(`${prompt}\n`);
    return ((await input.readLine(true)) ?? (await input.readAll())).replace(/\r?\n$/, "");
  }
  restoreStdioAtSignals();
  process.stdin.setRawMode(true);
  // Prompt only now that echo is off.
  process.stdout.write(prompt);
  let typed = "";
  let key = await input.readByte();
  for (; key !== null && !ENDING_KEYS.includes(key); key = await input.readByte()) {
    if (key === ERASE_LINE_KEY) typed = "";
    else typed = ERASE_KEYS.includes(key) ? typed.replace(LAST_CHARACTER, "") : typed + key;
  }
  process.stdin.setRawMode(false);
  process.stdout.write("\n");
  if (key === INTERRUPT_KEY) endBySignal("SIGINT");
  return key === "\r" || key === "\n" ? typed : "";
}

/** Runs the tool with the arguments and streams of this process, and ends the process. */
export async function main(): Promise<never> {
  startProgram("skeinctl");
  if (process.pid === 1) return runAsChild();
  const input = new StandardInput();
  const warnOfFileModes = fileModeWarner();
  let holdsLease = false;
  let isErrorTerminal: boolean | undefined;
  const signals = new Signals((text) => log(io, "warn", text));
  const queues = { 1: new QueuedOutput(1), 2: new QueuedOutput(2) };
  const write = (descriptor: 1 | 2, text: string): void => {
    if (holdsLease) queues[descriptor].write(byteBuffer(text));
    else writeOut(descriptor, byteBuffer(text));
  };
  const io: Io = {
    out: (text) => write(1, text),
    err: (text) => write(2, text),
    get isTerminal() {
      // A progress bar asks for each key, and the answer takes a system call.
      return (isErrorTerminal ??= stderrIsTerminal());
    },
    isReadByPerson: isReadByPerson("skeinctl"),
    readAll: () => input.readAll(),
    readLine: (isShared) => input.readLine(isShared),
    unreadInput: () => input.unread,
    env: rawEnvironment(),
    sleep: (delayMs) => sleep(delayMs),
    nowMs: () => performance.now(),
    wallMs: () => Date.now(),
    newFile: (path) => {
      warnOfFileModes();
      return newFile(path);
    },
    promptSecret: (prompt) => promptSecret(input, prompt),
    runProgram: (words, env, stop) =>
      holdsLease
        ? signals.outlast((stopOrHangup) => runProgram(words, env, stopOrHangup), stop)
        : runProgram(words, env, stop),
    interruption: (names) => signals.interruption(names),
    protectRenewals: () => void (holdsLease = true),
    tolerateLostOutput,
    omitTextForms,
  };
  // A new name overwrites the raw arguments, so they are read first.
  const argv = rawArguments();
  if (programName("skeinctl") === "etcdctl") setProcessName("etcdctl");
  const exitCode = await runCtl(argv, io, ownManifest().version);
  await Promise.all([queues[1].written, queues[2].written]);
  // `process.exit` would also undo the modes that a pager has given the terminal meanwhile.
  if (performance.now() > SHORT_RUN_MS || [0, 1, 2].some(isTerminal)) exitProcess(exitCode);
  // This also ends the process when standard input is still open.
  process.exit(exitCode);
}
