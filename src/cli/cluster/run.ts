import { appendFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { NodeDisk } from "../../platform/node/disk.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { DEFAULT_CLIENT_PORT, layOut, type MemberPorts } from "./layout.ts";
import { LocalMember } from "./local-member.ts";
import { type ClusterOptions, KEYS } from "./options.ts";
import { prepareSecurity, type Security } from "./security.ts";
import { showStatus } from "./status-view.ts";

const STOP_SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
/** Ctrl-C as a terminal in raw mode sends it. */
const INTERRUPT = "\u0003";
/** Colours for the members' names in the log: cyan, yellow, green, magenta, blue, red, white. */
const COLOURS = [36, 33, 32, 35, 34, 31, 37];
/** Lines of its log that are shown when a member does not start. */
const LOG_TAIL_LINES = 10;

/** One run of the cluster. */
interface Run {
  readonly options: ClusterOptions;
  readonly dir: string;
  readonly security: Security;
}

/**
 * Runs the cluster until a signal or a key ends it. Returns the signal, or null for the key.
 * @throws ToolError when a member does not start.
 */
export async function runCluster(options: ClusterOptions): Promise<NodeJS.Signals | null> {
  try {
    return await runUntil(nextEnd(), options);
  } finally {
    // Node restores the terminal only at a normal exit, not after a signal or `exitProcess`.
    if (process.stdin.isTTY) process.stdin.setRawMode(false);
  }
}

async function runUntil<T>(ending: Promise<T>, options: ClusterOptions): Promise<T> {
  const { dataDir } = options;
  const size = options.size + options.standbySize;
  if (dataDir !== null) makeDataDir(dataDir);
  const dir = dataDir ?? mkdtempSync(path.join(tmpdir(), "skein-cluster-"));
  process.stdout.write(`Starting ${size === 1 ? "1 member" : `${size} members`}, data in ${dir}\n`);
  try {
    const run = { options, dir, security: await prepareSecurity(dir, options.usesTls) };
    return await runMembers(await newMembers(run), run, ending);
  } finally {
    if (dataDir === null) rmSync(dir, { recursive: true, force: true });
  }
}

function makeDataDir(dataDir: string): void {
  try {
    new NodeDisk().mkdirSync(path.resolve(dataDir));
  } catch (error) {
    throw new ToolError(Exit.error, `--data-dir cannot be made: ${(error as Error).message}`);
  }
}

function logPath({ dir }: Run, name: string): string {
  return path.join(dir, `${name}.log`);
}

/** @throws ToolError with the end of the member's log if it exits before it is ready. */
async function startMember(member: LocalMember, run: Run): Promise<void> {
  if (await member.start()) return;
  const { name } = member.ports;
  const tail = readFileSync(logPath(run, name), "utf8")
    .trimEnd()
    .split("\n")
    .slice(-LOG_TAIL_LINES);
  throw new ToolError(Exit.error, `${name} did not start:\n${tail.join("\n")}`);
}

async function runMembers<T>(
  members: readonly LocalMember[],
  run: Run,
  ending: Promise<T>,
): Promise<T> {
  const view = new AbortController();
  try {
    const starting = Promise.all(members.map((member) => startMember(member, run)));
    if ((await Promise.race([starting, ending.then(() => null)])) === null) return await ending;
    printBanner(members, run);
    const isTable =
      process.stdout.isTTY && process.env["TERM"] !== "dumb" && !run.options.printsLogs;
    const hints = hintsOf(run, isTable);
    showStatus(members, { hints, isTable, tls: run.security.clientTls }, view.signal);
    listen(members);
    return await ending;
  } finally {
    view.abort();
    await Promise.all(members.map((member) => member.stop()));
  }
}

async function newMembers(run: Run): Promise<readonly LocalMember[]> {
  const { options, dir, security } = run;
  const layout = await layOut(options, dir);
  return layout.map((ports, at) => {
    const { name } = ports;
    const cluster = layout
      .filter(({ isStandby }) => isStandby === ports.isStandby)
      .map((peer) => `${peer.name}=${security.scheme}://127.0.0.1:${peer.peerPort}`)
      .join(",");
    const moreFlags = options.standbySize === 0 ? [] : federationFlags(ports, layout, security);
    if (options.shards > 0) moreFlags.push(`--shards=${options.shards}`);
    const label = process.stdout.isTTY ? `\u001B[${COLOURS[at]}m${name}\u001B[0m` : name;
    writeFileSync(logPath(run, name), "");
    const onLine = (line: string): void => {
      appendFileSync(logPath(run, name), `${line}\n`);
      if (options.printsLogs) process.stdout.write(`${label} ${line}\n`);
    };
    return new LocalMember({
      ports,
      dataDir: path.join(dir, name),
      cluster,
      security,
      moreFlags,
      onLine,
    });
  });
}

function federationFlags(
  own: MemberPorts,
  layout: readonly MemberPorts[],
  security: Security,
): string[] {
  const urls = endpointsOf(layout, false).map((endpoint) => `${security.scheme}://${endpoint}`);
  const role = own.isStandby
    ? ["--federation-name=west", `--standby-of=${urls.join(",")}`]
    : ["--federation-name=east"];
  return [...role, ...security.federationFlags];
}

function endpointsOf(layout: readonly MemberPorts[], ofStandby: boolean): string[] {
  return layout
    .filter(({ isStandby = false }) => isStandby === ofStandby)
    .map(({ clientPort }) => `127.0.0.1:${clientPort}`);
}

/** Prints commands to try, and the console's address. */
function printBanner(members: readonly LocalMember[], { options, security }: Run): void {
  const { clientFlags, scheme } = security;
  const layout = members.map(({ ports }) => ports);
  const endpoints = endpointsOf(layout, false);
  const standbys = endpointsOf(layout, true);
  const standbyFlags = [`--endpoints=${standbys.join(",")}`, ...clientFlags].join(" ");
  const flags = [`--endpoints=${endpoints.join(",")}`, ...clientFlags];
  const tool =
    process.env["npm_lifecycle_event"] === undefined ? "skeinctl" : "npm run -s skeinctl --";
  const isDefault = members[0]!.ports.clientPort === DEFAULT_CLIENT_PORT;
  const lines = [
    "",
    ...(isDefault ? [] : [`Port ${DEFAULT_CLIENT_PORT} was taken, so clients need --endpoints.`]),
    "The cluster is ready. Try this in another terminal:",
    "",
    // With all endpoints, the put also works after the user has stopped the first member.
    `  ${tool} ${flags.join(" ")} put greeting hello`,
    `  ${tool} ${flags.join(" ")} endpoint status -w table`,
    ...(options.shards === 0 ? [] : [`  ${tool} ${flags.join(" ")} shard status`]),
    ...(standbys.length === 0 ? [] : ["status", "switchover"]).map(
      (command) => `  ${tool} ${standbyFlags} federation ${command}`,
    ),
    // With TLS, a browser would need a client certificate.
    ...(scheme === "http"
      ? ["", `Web console: http://${endpoints[0]}/console/`]
      : [`  ${tool} ${flags.join(" ")} console`]),
  ];
  process.stdout.write(`${lines.join("\n")}\n\n`);
}

function hintsOf(run: Run, isTable: boolean): string[] {
  const logs = `Logs: ${logPath(run, run.options.standbySize === 0 ? "m*" : "*")}`;
  if (!process.stdin.isTTY) return [logs, "Press Ctrl-C to stop the cluster."];
  const keys = "Press 1, 2, … to stop or start a member, and a, b, … to isolate or reconnect it.";
  return [logs, ...(isTable ? [] : [keys]), `Press ${KEYS.end} to stop the cluster.`];
}

/** Handles the keys for single members. */
function listen(members: readonly LocalMember[]): void {
  if (!process.stdin.isTTY) return;
  process.stdin.on("data", (bytes) => {
    for (const key of String(bytes)) {
      void members[KEYS.stop.indexOf(key)]?.toggle();
      members[KEYS.cutOff.indexOf(key)]?.toggleNetwork();
    }
  });
}

/** Resolves when the cluster should end: with a signal, or with null for the key. */
function nextEnd(): Promise<NodeJS.Signals | null> {
  return new Promise((resolve) => {
    for (const signal of STOP_SIGNALS) process.once(signal, resolve);
    if (!process.stdin.isTTY) return;
    process.stdin.setRawMode(true).on("data", (bytes) => {
      const keys = String(bytes);
      if (keys.includes(KEYS.end) || keys.includes(INTERRUPT)) resolve(null);
    });
  });
}
