import { readFileSync } from "node:fs";
import { ownManifest } from "../../platform/node/assets.ts";
import { exitProcess, programName, setProcessName } from "../../platform/node/host.ts";
import { fileModeWarner, stderrIsTerminal, writeOut } from "../common/output.ts";
import { commandLineFile, runAsChild } from "../common/process-one.ts";
import { fromByteString, toByteString } from "../../base/go/go-text.ts";
import type { Io } from "./io.ts";
import { newFile } from "./new-file.ts";
import { interruption, runProgram } from "./processes.ts";
import { runCtl } from "./run.ts";
import { isReadByPerson } from "../common/terminal-errors.ts";

/**
 * After a longer run, V8's optimising compiler may be at work, and `process.exit` can deadlock with
 * it. Shorter runs save the milliseconds that `exitProcess` needs to load `node:ffi`.
 */
const SHORT_RUN_MS = 250;

/** Reads standard input by lines, or all of it. */
class StandardInput {
  #chunks: AsyncIterator<Buffer> | null = null;
  #rest = "";
  #ended = false;

  async #more(): Promise<boolean> {
    if (this.#ended) return false;
    this.#chunks ??= process.stdin[Symbol.asyncIterator]() as AsyncIterator<Buffer>;
    const next = await this.#chunks.next();
    if (next.done === true) this.#ended = true;
    else this.#rest += next.value.toString("latin1");
    return !this.#ended;
  }

  async readLine(): Promise<string | null> {
    for (;;) {
      const end = this.#rest.indexOf("\n");
      if (end >= 0) {
        const line = this.#rest.slice(0, end + 1);
        this.#rest = this.#rest.slice(end + 1);
        return line;
      }
      if (!(await this.#more())) return null;
    }
  }

  async readAll(): Promise<string> {
    while (await this.#more());
    const all = this.#rest;
    this.#rest = "";
    return all;
  }
}

/**
 * The arguments as byte strings. Node loses bytes that are not UTF-8, but on Linux they can still
 * be read.
 */
function rawArguments(): string[] {
  const given = process.argv.slice(2);
  if (process.platform !== "linux" || !given.some((arg) => arg.includes("\ufffd"))) {
    return given.map(toByteString);
  }
  const all = readFileSync(commandLineFile()).toString("latin1").split("\0");
  all.pop();
  return all.slice(all.length - given.length);
}

async function promptSecret(input: StandardInput, prompt: string): Promise<string> {
  if (!process.stdin.isTTY) {
    // Consume only one line: a second prompt or the command may need the rest.
    process.stdout.write(`${prompt}\n`);
    const line = (await input.readLine()) ?? (await input.readAll());
    return fromByteString(line).replace(/\r?\n$/, "");
  }
  const { createInterface } = await import("node:readline");
  const { Writable } = await import("node:stream");
  const silent = new Writable({ write: (_chunk, _encoding, done) => done() });
  const lines = createInterface({ input: process.stdin, output: silent, terminal: true });
  // Prompt only now that echo is off.
  process.stdout.write(prompt);
  lines.once("SIGINT", () => {
    lines.close();
    process.kill(process.pid, "SIGINT");
  });
  return new Promise((resolve) => {
    lines.once("close", () => {
      process.stdout.write("\n");
      // The input has ended without a response.
      resolve("");
    });
    lines.question("", (answer) => {
      resolve(answer);
      lines.close();
    });
  });
}

/** Runs the tool with the arguments and streams of this process, and ends the process. */
export async function main(): Promise<never> {
  if (process.pid === 1) return runAsChild();
  const input = new StandardInput();
  const warnOfFileModes = fileModeWarner();
  const io: Io = {
    out: (text) => writeOut(1, Buffer.from(text, "latin1")),
    err: (text) => writeOut(2, Buffer.from(text, "latin1")),
    get isTerminal() {
      return stderrIsTerminal();
    },
    isReadByPerson: isReadByPerson("skeinctl"),
    readAll: () => input.readAll(),
    readLine: () => input.readLine(),
    env: process.env,
    sleep: (delayMs) => new Promise((resolve) => setTimeout(resolve, delayMs)),
    nowMs: () => performance.now(),
    wallMs: () => Date.now(),
    newFile: (path) => {
      warnOfFileModes();
      return newFile(path);
    },
    promptSecret: (prompt) => promptSecret(input, prompt),
    runProgram,
    interruption,
  };
  // A new name overwrites the raw arguments, so they are read first.
  const argv = rawArguments();
  if (programName("skeinctl") === "etcdctl") setProcessName("etcdctl");
  const exitCode = await runCtl(argv, io, ownManifest().version);
  if (performance.now() > SHORT_RUN_MS) exitProcess(exitCode);
  // This also ends the process when standard input is still open.
  process.exit(exitCode);
}
