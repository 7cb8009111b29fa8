import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { NodeDisk } from "../../platform/node/disk.ts";
import { Exit, ToolError } from "../common/exit.ts";
import { layOut } from "./layout.ts";
import { LocalMember } from "./local-member.ts";
import { type ClusterOptions, KEYS } from "./options.ts";
import { prepareSecurity, type Security } from "./security.ts";

const STOP_SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;
/** Ctrl-C as a terminal in raw mode sends it. */
const INTERRUPT = "\u0003";
/** Colours for the members' names in the log: cyan, yellow, green, magenta, blue, red, white. */
const COLOURS = [36, 33, 32, 35, 34, 31, 37];

/**
 * Runs the cluster until a signal or a key ends it. Returns the signal, or null for the key.
 * @throws ToolError when a member does not start.
 */
export async function runCluster(options: ClusterOptions): Promise<NodeJS.Signals | null> {
  const ending = nextEnd();
  const { size, dataDir } = options;
  if (dataDir !== null) makeDataDir(dataDir);
  const dir = dataDir ?? mkdtempSync(path.join(tmpdir(), "skein-cluster-"));
  process.stdout.write(`${size} members, data in ${dir}\n`);
  try {
    const security = await prepareSecurity(dir, options.usesTls);
    return await runMembers(await newMembers(size, dir, security), security, ending);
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

async function runMembers<T>(
  members: readonly LocalMember[],
  security: Security,
  ending: Promise<T>,
): Promise<T> {
  try {
    const starting = Promise.all(members.map((member) => member.start()));
    const started = await Promise.race([starting, ending.then(() => null)]);
    if (started?.includes(false) === true) {
      throw new ToolError(Exit.error, "a member did not start: see above");
    }
    if (started !== null) printBanner(members, security);
    listen(members);
    return await ending;
  } finally {
    await Promise.all(members.map((member) => member.stop()));
  }
}

async function newMembers(
  size: number,
  dir: string,
  security: Security,
): Promise<readonly LocalMember[]> {
  const layout = await layOut(size, dir, security.scheme === "https");
  const cluster = layout
    .map(({ name, peerPort }) => `${name}=${security.scheme}://127.0.0.1:${peerPort}`)
    .join(",");
  return layout.map((ports, at) => {
    const { name } = ports;
    const label = process.stdout.isTTY ? `\u001B[${COLOURS[at]}m${name}\u001B[0m` : name;
    const onLine = (line: string): void => void process.stdout.write(`${label} ${line}\n`);
    return new LocalMember({ ports, dataDir: path.join(dir, name), cluster, security, onLine });
  });
}

/** Prints the members' addresses, a command to try, and the keys. */
function printBanner(members: readonly LocalMember[], { scheme, clientFlags }: Security): void {
  const endpoints = members.map(({ ports }) => `127.0.0.1:${ports.clientPort}`);
  const flags = [`--endpoints=${endpoints.join(",")}`, ...clientFlags];
  const tool =
    process.env["npm_lifecycle_event"] === undefined ? "skeinctl" : "npm run -s skeinctl --";
  const lines = members.map(({ ports }, at) => `  ${ports.name}  ${scheme}://${endpoints[at]}`);
  const [stop, cutOff] = [KEYS.stop, KEYS.cutOff].map((keys) => keys.slice(0, members.length));
  const keys = `keys: ${stop} stop or start, ${cutOff} cut off or let back, ${KEYS.end} ends all`;
  process.stdout.write(
    `\nThe cluster serves:\n${lines.join("\n")}\n\n` +
      `  ${tool} ${flags.join(" ")} endpoint status -w table\n\n` +
      `${process.stdin.isTTY ? keys : "Ctrl-C ends it"}\n\n`,
  );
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
