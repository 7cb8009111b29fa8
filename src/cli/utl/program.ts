import { createHash, randomBytes } from "node:crypto";
import path from "node:path";
import type { World } from "../../offline/world.ts";
import { ownManifest, PACKAGE_ROOT } from "../../platform/node/assets.ts";
import { exitProcess, programName, setProcessName } from "../../platform/node/host.ts";
import { NodeClock } from "../../platform/node/clock.ts";
import { nodeCrypto } from "../../platform/node/crypto.ts";
import { NodeDisk } from "../../platform/node/disk.ts";
import { removeAfterExit } from "../../platform/node/disk/remove-after-exit.ts";
import { resolvePath } from "../../platform/node/disk/resolve-path.ts";
import { withSlashes } from "../../platform/node/system.ts";
import type { Digest } from "../../platform/crypto.ts";
import { fileModeWarner, stderrIsTerminal, writeOut } from "../common/output.ts";
import { rawArguments, runAsChild } from "../common/process-one.ts";
import { startProgram } from "../common/start.ts";
import { runUtl } from "./run.ts";
import { isReadByPerson } from "../common/terminal-errors.ts";

const STDOUT = 1;
const STDERR = 2;
/** The program in a clone. Advice never runs it through npm, whose cache is unsafe for root. */
const IN_CLONE = path.join(PACKAGE_ROOT, "bin", "skeinutl");

function newDigest(): Digest {
  const hash = createHash("sha256");
  return { update: (bytes) => void hash.update(bytes), finish: () => hash.digest() };
}

/** The real machine. */
export function realWorld(disk = new NodeDisk()): World {
  return {
    out: (text) => writeOut(STDOUT, Buffer.from(text)),
    err: (text) => writeOut(STDERR, Buffer.from(text)),
    isTerminal: stderrIsTerminal(),
    env: process.env,
    disk,
    clock: new NodeClock(),
    crypto: nodeCrypto,
    newDigest,
    hashSeed: randomBytes(4).readUInt32LE(),
    sleep: (delayMs) => new Promise((resolve) => setTimeout(resolve, delayMs)),
    resolvePath,
    removeAfterExit,
    isPortTaken: async (host, port) =>
      (await import("../../platform/node/sockets/port-probe.ts")).isPortTaken(host, port),
    ...(process.argv[1] === IN_CLONE && { ownCommand: ["node", withSlashes(IN_CLONE)] }),
  };
}

/** Apart from the key command, an argument has a backslash only to separate folders. */
function withSlashesInPaths(args: readonly string[]): string[] {
  const flag = "--encryption-key-command";
  return args.map((arg, at) =>
    arg.startsWith(flag) || args[at - 1] === flag ? arg : withSlashes(arg),
  );
}

/** Runs the tool with the arguments and streams of this process, and ends the process. */
export async function main(): Promise<never> {
  startProgram();
  if (process.pid === 1) return runAsChild();
  // A new name overwrites the raw arguments, so they are read first.
  const args = withSlashesInPaths(rawArguments());
  if (programName("skeinutl") === "etcdutl") setProcessName("etcdutl");
  const { version } = ownManifest();
  const disk = new NodeDisk({ onCreate: fileModeWarner() });
  const world = realWorld(disk);
  exitProcess(await runUtl(args, world, version, isReadByPerson("skeinutl")));
}
