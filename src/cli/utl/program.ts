import { createHash, randomBytes } from "node:crypto";
import type { World } from "../../offline/world.ts";
import { ownManifest } from "../../platform/node/assets.ts";
import { exitProcess, programName, setProcessName } from "../../platform/node/host.ts";
import { NodeClock } from "../../platform/node/clock.ts";
import { nodeCrypto } from "../../platform/node/crypto.ts";
import { NodeDisk } from "../../platform/node/disk.ts";
import type { Digest } from "../../platform/crypto.ts";
import { stderrIsTerminal, writeOut } from "../common/output.ts";
import { runAsChild } from "../common/process-one.ts";
import { removeAfterExit } from "./remove-after-exit.ts";
import { runUtl } from "./run.ts";
import { isReadByPerson } from "../common/terminal-errors.ts";

const STDOUT = 1;
const STDERR = 2;

function newDigest(): Digest {
  const hash = createHash("sha256");
  return { update: (bytes) => void hash.update(bytes), finish: () => hash.digest() };
}

/** The real machine. */
export function realWorld(): World {
  return {
    out: (text) => writeOut(STDOUT, Buffer.from(text)),
    err: (text) => writeOut(STDERR, Buffer.from(text)),
    isTerminal: stderrIsTerminal(),
    env: process.env,
    disk: new NodeDisk(),
    clock: new NodeClock(),
    crypto: nodeCrypto,
    newDigest,
    hashSeed: randomBytes(4).readUInt32LE(),
    sleep: (delayMs) => new Promise((resolve) => setTimeout(resolve, delayMs)),
  };
}

/** Runs the tool with the arguments and streams of this process, and ends the process. */
export async function main(): Promise<never> {
  if (process.pid === 1) return runAsChild();
  if (programName("skeinutl") === "etcdutl") setProcessName("etcdutl");
  const { version } = ownManifest();
  const world: World = { ...realWorld(), removeAfterExit };
  exitProcess(await runUtl(process.argv.slice(2), world, version, isReadByPerson("skeinutl")));
}
