// What a program tells its host and its supervisor, and what it reads from them. Every skeinctl
// command loads this file, so modules that are slow to load are loaded where they are used.

import { closeSync, readFileSync, writeFileSync } from "node:fs";
import type { Logger } from "../logger.ts";
import { saveCompiledCode } from "./assets.ts";
import { callLibc } from "./libc.ts";
import { restoreStdio } from "./process/stdio.ts";
import { HAS_SIGNALS } from "./system.ts";

const AF_UNIX = 1;
const SOCK_DGRAM = 2;

/**
 * Ends the process at once; the caller must have flushed its output. `process.exit` first joins all
 * threads. That can deadlock with V8's compiler (nodejs/node#54918) or wait for a hung disk, and
 * no supervisor restarts a process that is still alive.
 */
export function exitProcess(code: number): never {
  restoreStdio();
  saveCompiledCode(code === 0 ? "success" : "failure");
  callLibc("_exit", code);
  process.exit(code);
}

/**
 * Ends the process as `signal` would by default, whatever listens for it. Windows and process 1 of
 * a container have no such default, and exit with the code that a shell would show for it.
 */
export function endBySignal(signal: NodeJS.Signals): void {
  restoreStdio();
  if (HAS_SIGNALS && process.pid !== 1)
    process.removeAllListeners(signal).kill(process.pid, signal);
  else exitProcess(128 + process.getBuiltinModule("node:os").constants.signals[signal]);
}

/**
 * The name of the program `own` ("skein", "skeinctl" or "skeinutl"), or that of its counterpart in
 * etcd if it was started under that name, such as through a link. Scripts look for etcd's names.
 */
export function programName(own: string): string {
  const counterpart = own.replace("skein", "etcd");
  const startedAs = [process.argv0, process.argv[1]].map((file) => file?.split("/").at(-1));
  return startedAs.includes(counterpart) ? counterpart : own;
}

/** Shows the process as `name`, with its arguments, in `ps`, `top` and `pgrep`. */
export function setProcessName(name: string): void {
  process.title = [name, ...process.argv.slice(2)].join(" ");
  try {
    // The short name would otherwise be the first 15 bytes of the title.
    writeFileSync("/proc/self/comm", name);
  } catch {
    // Only Linux has this file.
  }
}

/** Sends `READY=1` to `NOTIFY_SOCKET`, if that is set; see sd_notify(3). Logs a failure. */
export function notifyReady(logger: Logger): void {
  const path = process.env["NOTIFY_SOCKET"];
  if (!path) return;
  logger.log("info", "notifying init daemon", {});
  try {
    sendDatagram(path, Buffer.from("READY=1"));
    logger.log("info", "successfully notified init daemon", {});
  } catch (error) {
    logger.log("error", "failed to notify systemd for readiness", { error: String(error) });
  }
}

/** Node has no unix datagram sockets. "@" starts an abstract name. */
function sendDatagram(path: string, message: Uint8Array): void {
  const fd = callLibc("socket", AF_UNIX, SOCK_DGRAM, 0);
  if (fd === null) throw new Error("this needs node:ffi on Linux");
  try {
    const address = Buffer.from(`\0\0${path.replace(/^@/u, "\0")}`);
    address.writeUInt16LE(AF_UNIX);
    callLibc("sendto", fd, message, BigInt(message.length), 0, address, address.length);
  } finally {
    closeSync(fd);
  }
}

/** The IPv4 address of the default route's interface, or null. Linux only, as in etcd. */
export function defaultRouteHost(): string | null {
  try {
    // The columns are the interface, the destination, five others and the mask.
    const routes = readFileSync("/proc/net/route", "utf8");
    const name = /^([^\t\n]+)\t0{8}\t(?:[^\t\n]+\t){5}0{8}\t/mu.exec(routes)?.[1] ?? "";
    const { networkInterfaces } = process.getBuiltinModule("node:os");
    return networkInterfaces()[name]?.find(({ family }) => family === "IPv4")?.address ?? null;
  } catch {
    return null;
  }
}
