import { mkdtempSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { NodeDisk } from "../../platform/node/disk.ts";
import { resolvePath } from "../../platform/node/disk/resolve-path.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { isIgnored } from "../common/start.ts";
import { KEYS, type Side } from "./controls.ts";
import { commandHints } from "./hints.ts";
import { newReaper } from "./reaper.ts";
import { DEFAULT_CLIENT_PORT, layOut } from "./layout.ts";
import type { LocalMember } from "./local-member.ts";
import { type ClusterOptions, KEY_HELP } from "./options.ts";
import { PeerProxy } from "./peer-proxy.ts";
import { prepareSecurity } from "./security.ts";
import { findEtcd, logPath, newSides, type Run } from "./sides.ts";
import { pollStatus, showChanges, showScreen } from "./status-view.ts";
import { canUseScreen, enterRawMode, keysOf } from "./terminal.ts";

const STOP_SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
type StopSignal = (typeof STOP_SIGNALS)[number];
/** Ctrl-C as a terminal in raw mode sends it. */
const INTERRUPT = "\u0003";
/** Lines of its log that are shown when a member does not start. */
const LOG_TAIL_LINES = 10;

/**
 * Runs the cluster until a signal or a key ends it. Returns the signal, or null for the key.
 * @throws ToolError when a member does not start.
 */
export async function runCluster(options: ClusterOptions): Promise<StopSignal | null> {
  const { dataDir, compares } = options;
  const etcdVersion = compares ? findEtcd() : null;
  if (compares && !canUseScreen())
    throw new ToolError(Exit.error, "--compare draws charts and reads keys; run it on a terminal");
  const ownDir = dataDir === null ? null : takeDataDir(dataDir);
  const ending = nextEnd();
  const dir = ownDir ?? mkdtempSync(path.join(tmpdir(), "skein-cluster-"));
  const reaper = newReaper(dataDir === null ? dir : null, enterRawMode());
  // The proxy can tell the callers apart only in etcd's peer protocol, without TLS.
  const isPlain = !options.usesTls && options.standbySize === 0 && options.shards === 0;
  const proxy = isPlain && process.stdin.isTTY ? new PeerProxy() : null;
  try {
    const size = options.size + options.standbySize;
    const count = size === 1 ? "1 member" : `${size} members`;
    const servers = compares ? " each of Skein and etcd" : "";
    process.stdout.write(`Starting ${count}${servers}, data in ${dataDir ?? dir}\n`);
    // This refuses the directory of another cluster, before certificates are written into it.
    await layOut(options, dir);
    const security = await prepareSecurity(dir, options.usesTls);
    const run = { options, dir, security, reaper, proxy };
    return await runMembers(await newSides(run, etcdVersion), run, ending);
  } finally {
    proxy?.close();
    if (process.stdin.isTTY) process.stdin.setRawMode(false);
    await reaper.close();
  }
}

/** Creates the directory, and locks it until the process ends. Returns its resolved path. */
function takeDataDir(dataDir: string): string {
  const dir = resolvePath(dataDir);
  const disk = new NodeDisk();
  try {
    disk.mkdirSync(dir);
    if (disk.tryLockSync(disk.openSync(`${dir}/lock`, { write: true, create: true }))) return dir;
  } catch (error) {
    throw new ToolError(Exit.error, `--data-dir cannot be made: ${(error as Error).message}`);
  }
  throw new ToolError(Exit.error, `another cluster runs in ${dataDir}; use another --data-dir`);
}

/** @throws ToolError with the end of the member's log if it exits before it is ready. */
async function startMember(member: LocalMember, run: Run): Promise<void> {
  if (await member.start()) return;
  const { name } = member.ports;
  const tail = readFileSync(logPath(run, name), "utf8")
    // Text: the log was decoded as UTF-8.
    .trimEnd()
    .split("\n")
    .slice(-LOG_TAIL_LINES);
  throw new ToolError(Exit.error, `${name} did not start:\n${tail.join("\n")}`);
}

async function runMembers<T>(
  sides: readonly Side<LocalMember>[],
  run: Run,
  ending: Promise<T>,
): Promise<T> {
  const members = sides.flatMap((side) => side.members);
  const showing = new AbortController();
  // The report of an exception would vanish together with the full screen.
  process.once("uncaughtExceptionMonitor", () => showing.abort());
  try {
    const starting = Promise.all(members.map((member) => startMember(member, run)));
    if ((await Promise.race([starting, ending.then(() => null)])) === null) return await ending;
    const view = { sides, tls: run.security.clientTls, signal: showing.signal };
    for (const member of members) void pollStatus(member, view);
    const hints = (): string[] => hintsOf(sides[0]!, run);
    if (canUseScreen() && !run.options.printsLogs) showScreen(view, run.reaper, hints);
    else {
      const keys = process.stdin.isTTY ? `Keys:\n${KEY_HELP}` : "Press Ctrl-C to stop the cluster.";
      process.stdout.write(`\n${hints().join("\n")}\n${keys}\n`);
      showChanges(view);
    }
    return await ending;
  } finally {
    showing.abort();
    // A clean stop can take seconds, which is of no use to data that is deleted next.
    const how = run.options.dataDir === null ? "kill" : "stop";
    await Promise.all(members.map((member) => member.end(how)));
  }
}

function hintsOf({ members }: Side, run: Run): string[] {
  const { options, security } = run;
  const tool =
    process.env["npm_lifecycle_event"] === undefined ? "skeinctl" : "npm run -s skeinctl --";
  const isDefault = members[0]!.ports.clientPort === DEFAULT_CLIENT_PORT;
  const hasKeys = process.stdin.isTTY;
  return [
    ...(isDefault ? [] : [`Port ${DEFAULT_CLIENT_PORT} was taken, so clients need --endpoints.`]),
    ...commandHints(members, { tool, security, hasShards: options.shards > 0, hasKeys }),
    `Logs: ${logPath(run, "*")}`,
  ];
}

/** Resolves when the cluster should end: with a signal, or with null for the key. */
function nextEnd(): Promise<StopSignal | null> {
  return new Promise((resolve) => {
    for (const signal of STOP_SIGNALS)
      if (!isIgnored(signal)) process.once(signal, () => resolve(signal));
    if (!process.stdin.isTTY) return;
    // A terminal can close without sending its signal to this process.
    const hangUp = (): void => resolve("SIGHUP");
    process.stdout.on("error", hangUp);
    process.stdin.on("end", hangUp).on("error", hangUp);
    process.stdin.on("data", (bytes) => {
      const keys = keysOf(String(bytes));
      if (keys.includes(KEYS.end) || keys.includes(INTERRUPT)) resolve(null);
    });
  });
}
