/**
 * A box is a machine made of namespaces, in which dockerd, systemd or a kubelet runs at native
 * speed. Its root is an unprivileged user of the host, so the kernel refuses machine-wide settings.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { chownSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import path from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { eventually } from "../../until.ts";
import { execute } from "./cache.ts";
import { CONTROLLERS, createCgroups, removeCgroups } from "./cgroups.ts";

/** The host's user and group id of a box's root. It is above the ids that people are given. */
const ROOT_ID = 1_000_000;
const IDS_PER_BOX = 65_536;
/** The first three numbers of every address on the LAN. */
export const SUBNET = "10.77.0";
/** The address of the suite's own process, and the default route of every box. */
export const GATEWAY = `${SUBNET}.1`;
/** The bridge to which all boxes are linked. */
export const BRIDGE = "br0";
/** Ends a command that hangs. No scenario asserts a duration. */
const COMMAND_MS_MAX = 600_000;
const POLL_MS = 1000;
const NAMESPACES = ["--mount", "--pid", "--net", "--ipc", "--uts", "--cgroup"];
const ENVIRONMENT = {
  PATH: "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/share/bin",
  HOME: "/root",
};

/** What a box is, and where its files are. */
export interface BoxOptions {
  /** The host name, of at most 12 characters, since it also names a network link. */
  readonly name: string;
  /** The last number of its address, from 2 to 254. */
  readonly number: number;
  /** With `systemd`, the box boots as a server does, but its cgroups have no controllers. */
  readonly init: "shell" | "systemd";
  /** The folder of the run. Its child `share` is /share in every box. */
  readonly folder: string;
}

/** How a script ended. `output` has both streams, in the order of their arrival. */
export interface Outcome {
  readonly code: number;
  readonly stdout: string;
  readonly output: string;
}

/** The standard input of a script, and its time limit in ms. */
export interface ScriptOptions {
  readonly input?: string;
  readonly timeoutMs?: number;
}

/** One machine. `Lan.box` creates it. */
export class Box {
  readonly name: string;
  readonly address: string;
  /** The box's root file system, as the suite's process sees it. It outlives `powerOff`. */
  readonly root: string;
  readonly #options: BoxOptions;
  /** A script that runs its arguments in the box. */
  readonly #entry: string;
  readonly #cgroupName: string;
  #process: ChildProcess | undefined;

  constructor(options: BoxOptions) {
    this.#options = options;
    this.name = options.name;
    this.address = `${SUBNET}.${options.number}`;
    this.root = path.join(options.folder, "boxes", options.name);
    this.#entry = path.join(options.folder, `on-${options.name}`);
    this.#cgroupName = `${path.basename(options.folder)}-${options.name}`;
  }

  /** Starts the box. After `powerOff`, it starts with the files that it had. */
  async powerOn(): Promise<void> {
    const { folder, init, number } = this.#options;
    mkdirSync(this.root, { recursive: true });
    chownSync(this.root, ROOT_ID, ROOT_ID);
    const cgroups = createCgroups(this.#cgroupName, init === "systemd" ? 2 : 1);
    execute(["chown", "-R", `${ROOT_ID}:${ROOT_ID}`, ...cgroups]);
    const joinCgroups = cgroups.map((each) => `echo 0 > ${each}/cgroup.procs\n`).join("");

    const users = await newUserNamespace();
    const script = readFileSync(path.join(import.meta.dirname, "box-init.sh"), "utf8");
    const settings = [this.root, path.join(folder, "share"), this.name, this.address, GATEWAY];
    const asRoot = ["nsenter", `--target=${users.pid}`, "--user"];
    const isolated = ["unshare", ...NAMESPACES, "--kill-child"];
    const initCommand = ["sh", "-c", script, "box-init", ...settings, init, ...CONTROLLERS];
    const args = ["-ec", `${joinCgroups}exec "$@"`, "sh", ...asRoot, ...isolated, ...initCommand];
    const child = spawn("sh", args, { env: ENVIRONMENT, stdio: ["pipe", "pipe", "inherit"] });
    this.#process = child;
    const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
    const awaitLine = async (wanted: string) => {
      if ((await lines.next()).value !== wanted) throw new Error(`${this.name} did not start`);
    };

    await awaitLine("link");
    users.kill();
    // With a fixed hardware address, the neighbours' ARP entries stay valid after a restart.
    const hardware = `02:00:00:00:00:${number.toString(16).padStart(2, "0")}`;
    const link = `${this.name}-${child.pid! % 100}`;
    const peer = ["peer", "name", "eth0", "address", hardware, "netns", String(child.pid)];
    execute(["ip", "link", "add", link, "type", "veth", ...peer]);
    execute(["ip", "link", "set", link, "master", BRIDGE, "up"]);
    child.stdin.end("\n");
    await awaitLine("up");

    const variables = Object.entries(ENVIRONMENT).map(([name, value]) => `${name}=${value}`);
    const enter = ["nsenter", `--target=${this.#initPid()}`, "--user", ...NAMESPACES];
    const command = ["exec", "env", "-i", ...variables, ...enter, '"$@"'].join(" ");
    writeFileSync(this.#entry, `#!/bin/sh\n${joinCgroups}${command}\n`, { mode: 0o755 });
  }

  #initPid(): number {
    const { pid } = this.#process!;
    return Number(readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8"));
  }

  /** Kills all processes of the box at once. What they wrote stays, also if it was not synced. */
  async powerOff(): Promise<void> {
    if (this.#process === undefined) return;
    const ended = once(this.#process, "exit");
    // unshare passes this on to process 1, whose end kills the others.
    this.#process.kill("SIGKILL");
    await ended;
    this.#process = undefined;
    await removeCgroups((name) => name === this.#cgroupName);
  }

  /** Powers the box off, and deletes its files. `powerOn` then starts a new machine. */
  async destroy(): Promise<void> {
    await this.powerOff();
    await rm(this.root, { recursive: true, force: true });
  }

  /**
   * Runs a Bash script as root, in /root, and returns how it ended. As in an operator's terminal,
   * the script goes on after a failed command. A script that is killed has the code -1.
   */
  async outcomeOf(script: string, options: ScriptOptions = {}): Promise<Outcome> {
    const seconds = Math.ceil((options.timeoutMs ?? COMMAND_MS_MAX) / 1000);
    const limited = ["timeout", "--signal=KILL", String(seconds)];
    const child = spawn(this.#entry, [...limited, "bash", "-c", `cd\n${script}`]);
    let stdout = "";
    let output = "";
    child.stdout.setEncoding("utf8").on("data", (text: string) => {
      stdout += text;
      output += text;
    });
    child.stderr.setEncoding("utf8").on("data", (text: string) => (output += text));
    // A script need not read its input.
    child.stdin.on("error", () => undefined).end(options.input ?? "");
    const exited = once(child, "exit");
    // A process that the script leaves in the background may keep the streams open.
    await Promise.race([once(child, "close"), exited.then(() => sleep(POLL_MS))]);
    return { code: child.exitCode ?? -1, stdout, output };
  }

  /**
   * Runs a Bash script that stops at its first failed command, and returns its standard output.
   * @throws Error with the script and its output, if it fails.
   */
  async run(script: string, options: ScriptOptions = {}): Promise<string> {
    const { code, stdout, output } = await this.outcomeOf(`set -e\n${script}`, options);
    if (code !== 0) throw new Error(`on ${this.name}, exit code ${code}:\n${script}\n${output}`);
    return stdout.trim();
  }

  /**
   * Runs a script again until it succeeds, and returns its standard output.
   * @throws Error with the failure of the last run, after `timeoutMs`.
   */
  until(script: string, timeoutMs = COMMAND_MS_MAX): Promise<string> {
    const polling = { what: script, timeoutMs, intervalMs: POLL_MS };
    return eventually(() => this.run(script, { timeoutMs }), polling);
  }

  /** Writes a file in the box, and creates its folder. */
  async write(file: string, content: string): Promise<void> {
    await this.run(`mkdir -p "$(dirname '${file}')"\ncat > '${file}'`, { input: content });
  }

  /** Starts a daemon, whose output goes to /var/log/NAME.log. It ends with the box. */
  async startDaemon(name: string, script: string): Promise<void> {
    await this.write(`/run/${name}.sh`, script);
    await this.run(`setsid bash /run/${name}.sh >> /var/log/${name}.log 2>&1 < /dev/null &`);
  }
}

/** Starts a process in a new user namespace, which lasts while any process is in it. */
async function newUserNamespace(): Promise<ChildProcess> {
  const child = spawn("unshare", ["--user", "sh", "-c", "echo; exec cat"]);
  await once(child.stdout, "data");
  for (const map of ["uid_map", "gid_map"]) {
    writeFileSync(`/proc/${child.pid}/${map}`, `0 ${ROOT_ID} ${IDS_PER_BOX}`);
  }
  return child;
}
