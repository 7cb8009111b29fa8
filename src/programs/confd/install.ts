// Puts a rendered file in its place: compare, stage, check, rename. Also runs the shell commands.

import { spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { open, readFile, rename, rm, stat, writeFile } from "node:fs/promises";
import type { Socket } from "node:net";
import { basename, dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { bufferText, byteBuffer, lossyText, toByteString, trimAscii } from "../../base/text.ts";
import type { Logger } from "../../platform/logger.ts";
import { reportEverySignal } from "../../platform/node/process/child-signals.ts";
import type { Resource } from "./resource.ts";
import { render } from "./template/evaluator.ts";

/** The mode of a new file, before the umask. */
const DEFAULT_MODE = 0o644;
/** The end of a command's output that an error message shows. */
const OUTPUT_CHARS_MAX = 8192;
/** A daemon that a command has started can keep its output open for ever. */
const OUTPUT_WAIT_MS = 200;
/** Finding the shortest diff can be quadratic. */
const DIFF_TIMEOUT_MS = 10_000;

/** `check_cmd` or `reload_cmd` has failed. The message has the end of its output. */
export class CommandError extends Error {
  override readonly name = "CommandError";
}

/** The content, mode and owner of a file. */
export interface FileState {
  readonly content: Buffer;
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
}

/** A file that is not as it should be. `old` is undefined if it does not exist. */
export interface Change {
  readonly old: FileState | undefined;
  readonly wanted: FileState;
}

export interface InstallOptions {
  readonly logger: Logger;
  readonly skipsCheck: boolean;
  readonly keepsStageFile: boolean;
}

/** Compares the destination with `content`; undefined if nothing differs. @throws Node's errors. */
export async function findChange(resource: Resource, content: Buffer): Promise<Change | undefined> {
  const old = await readState(resource.dest);
  const wanted = {
    content,
    mode: resource.mode ?? old?.mode ?? DEFAULT_MODE & ~currentUmask(),
    uid: resource.uid ?? old?.uid ?? process.geteuid?.() ?? 0,
    gid: resource.gid ?? old?.gid ?? process.getegid?.() ?? 0,
  };
  return isSame(old, wanted) ? undefined : { old, wanted };
}

/** The umask can be read only by setting it. A strict one is safe for files created meanwhile. */
function currentUmask(): number {
  const umask = process.umask(0o077);
  process.umask(umask);
  return umask;
}

async function readState(path: string): Promise<FileState | undefined> {
  try {
    const status = await stat(path);
    // A rename would replace a device such as /dev/stdout.
    if (!status.isFile()) throw Object.assign(new Error("dest is not a file"), { code: "EINVAL" });
    const { mode, uid, gid } = status;
    return { content: await readFile(path), mode: mode & 0o7777, uid, gid };
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOENT") return undefined;
    throw error;
  }
}

function isSame(a: FileState | undefined, b: FileState): boolean {
  return a?.mode === b.mode && a.uid === b.uid && a.gid === b.gid && a.content.equals(b.content);
}

/** The change as a unified diff, after a line for each attribute that differs. */
export async function describeChange(dest: string, { old, wanted }: Change): Promise<Buffer> {
  const { createTwoFilesPatch, FILE_HEADERS_ONLY } = await import("diff");
  const name = toByteString(dest);
  const attributes = ({ mode, uid, gid }: FileState): string =>
    `mode ${mode.toString(8).padStart(4, "0")}, owner ${uid}:${gid}`;
  const before = old === undefined ? "no file" : attributes(old);
  let text = before === attributes(wanted) ? "" : `${name}: ${before} -> ${attributes(wanted)}\n`;
  if (old?.content.equals(wanted.content) !== true) {
    const from = old ? bufferText(old.content) : "";
    const to = bufferText(wanted.content);
    const options = { context: 3, headerOptions: FILE_HEADERS_ONLY, timeout: DIFF_TIMEOUT_MS };
    const patch = createTwoFilesPatch(name, name, from, to, undefined, undefined, options);
    text += patch ?? `${name}: too many differences to show\n`;
  }
  return byteBuffer(text);
}

/**
 * Replaces the destination if `check_cmd` accepts the new file. Returns false if there was nothing
 * that this process may change. @throws CommandError, TemplateError, Node's errors.
 *
 * Invariant: after a failure or a crash, the destination is the whole old or the whole new file.
 * The exception is a destination that is a mount point.
 */
export async function install(
  { dest, checkCmd }: Resource,
  { old, wanted }: Change,
  { logger, skipsCheck, keepsStageFile }: InstallOptions,
): Promise<boolean> {
  const staged = join(dirname(dest), `.${basename(dest)}${randomInt(2 ** 40)}`);
  try {
    // Without this test, an owner that cannot be set would cause a reload in every pass.
    if (isSame(old, await stage(staged, wanted, logger))) return false;
    if (checkCmd !== "" && !skipsCheck) {
      const data = new Map([["src", toByteString(staged)]]);
      const command = await render("check_cmd", toByteString(checkCmd), { data });
      await runCommand("check_cmd", lossyText(command), logger);
    }
    await replace(staged, dest, logger);
    return true;
  } catch (error) {
    if (keepsStageFile) logger.log("info", "keeping the staged file", { staged });
    throw error;
  } finally {
    if (!keepsStageFile) await rm(staged, { force: true });
  }
}

/** Returns the state that the file has got. */
async function stage(path: string, wanted: FileState, logger: Logger): Promise<FileState> {
  // The content may be secret, so nobody else can open the file before it has its owner and mode.
  const file = await open(path, "wx", 0o600);
  try {
    await file.writeFile(wanted.content);
    // confd ignores this failure, and existing directories rely on that.
    await file.chown(wanted.uid, wanted.gid).catch(async (error: Error) => {
      logger.log("warn", "cannot set uid and gid; run as root", { error: error.message });
      // Any user may choose among its own groups.
      await file.chown(-1, wanted.gid).catch(() => {});
    });
    await file.chmod(wanted.mode);
    await file.sync();
    const { mode, uid, gid } = await file.stat();
    return { content: wanted.content, mode: mode & 0o7777, uid, gid };
  } finally {
    await file.close();
  }
}

async function replace(staged: string, dest: string, logger: Logger): Promise<void> {
  try {
    await rename(staged, dest);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "EBUSY") throw error;
    logger.log("warn", "writing a mount point in place; mount its directory to make this atomic");
    const state = (await readState(staged))!;
    const file = await open(dest, "r+");
    try {
      await file.chown(state.uid, state.gid).catch(() => {});
      await file.chmod(state.mode).catch(() => {});
      await writeFile(dest, state.content, { flush: true });
    } finally {
      await file.close();
    }
  }
}

/** Runs `command` in a shell, and waits for its end. `setting` names it. @throws CommandError */
export async function runCommand(setting: string, command: string, logger: Logger): Promise<void> {
  const child = spawn(command, { shell: true, stdio: ["ignore", "pipe", "pipe"] });
  reportEverySignal(child);
  let output = "";
  for (const stream of [child.stdout, child.stderr] as Socket[]) {
    stream.unref().setEncoding("utf8");
    stream.on("data", (text: string) => (output = (output + text).slice(-OUTPUT_CHARS_MAX)));
  }
  const closed = new Promise((resolve) => child.once("close", resolve));
  const [code, signal] = (await once(child, "exit")) as [number | null, string | null];
  await Promise.race([closed, sleep(OUTPUT_WAIT_MS)]);
  // The command may contain a credential.
  logger.log("debug", "ran a command", { setting, output });
  if (code === 0) return;
  const end = code === null ? `signal ${signal}` : `exit code ${code}`;
  throw new CommandError(
    `${setting} failed with ${end}${output === "" ? "" : `: ${trimAscii(output)}`}`,
  );
}
