import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { createInterface } from "node:readline";
import type { MemberPorts } from "./layout.ts";
import type { Security } from "./security.ts";

const SERVER = path.join(import.meta.dirname, "../../../scripts/start-local-member.cjs");
const READY_TEXT = "ready to serve client requests";
/**
 * How long a member may take to stop, ms. After that it is killed, which loses nothing: everything
 * acknowledged is on its disk.
 */
const STOP_MS = 5000;

export interface LocalMemberOptions {
  readonly ports: MemberPorts;
  readonly dataDir: string;
  /** `--initial-cluster`. */
  readonly cluster: string;
  readonly security: Security;
  /** Further flags of the server. */
  readonly moreFlags: readonly string[];
  readonly onLine: (line: string) => void;
}

/** A member in a child process, which never outlives this process. */
export class LocalMember {
  readonly ports: MemberPorts;
  readonly #options: LocalMemberOptions;
  #child: ChildProcess | null = null;
  #isCutOff = false;
  #isReady = false;

  constructor(options: LocalMemberOptions) {
    this.#options = options;
    this.ports = options.ports;
  }

  get isRunning(): boolean {
    return this.#child !== null;
  }

  /** True once the running process has begun to serve clients. */
  get isReady(): boolean {
    return this.isRunning && this.#isReady;
  }

  get isCutOff(): boolean {
    return this.isRunning && this.#isCutOff;
  }

  /**
   * Starts the member. Resolves with true when it serves clients, with false when it has ended
   * before.
   */
  start(): Promise<boolean> {
    const { ports, dataDir, cluster, security, moreFlags, onLine } = this.#options;
    const [client, peer] = [ports.clientPort, ports.peerPort].map(
      (at) => `${security.scheme}://127.0.0.1:${at}`,
    );
    const flags = {
      "--name": ports.name,
      "--data-dir": dataDir,
      "--listen-client-urls": client!,
      "--advertise-client-urls": client!,
      "--listen-peer-urls": peer!,
      "--initial-advertise-peer-urls": peer!,
      "--initial-cluster": cluster,
      "--log-format": "console",
    };
    const args = [SERVER, ...Object.entries(flags).flat(), ...security.serverFlags, ...moreFlags];
    const child = spawn(process.execPath, args, { stdio: ["pipe", "ignore", "pipe"] });
    this.#child = child;
    this.#isCutOff = false;
    this.#isReady = false;
    // The process may have ended when something is written to it.
    child.stdin.on("error", () => {});
    return new Promise((resolve) => {
      createInterface(child.stderr).on("line", (line) => {
        onLine(line);
        if (!line.includes(READY_TEXT)) return;
        this.#isReady = true;
        resolve(true);
      });
      child.once("close", (code, signal) => {
        if (this.#child === child) this.#child = null;
        onLine(`ended: ${signal ?? `code ${code}`}`);
        resolve(false);
      });
    });
  }

  /** Stops the member as SIGTERM does. */
  async stop(): Promise<void> {
    const child = this.#child;
    if (child === null) return;
    const gone = once(child, "close");
    const timer = setTimeout(() => child.kill("SIGKILL"), STOP_MS);
    child.kill("SIGTERM");
    await gone;
    clearTimeout(timer);
  }

  /** Stops the member, or starts it again. */
  async toggle(): Promise<void> {
    await (this.#child === null ? this.start() : this.stop());
  }

  /** Partitions the member from its peers, or heals the partition. */
  toggleNetwork(): void {
    if (this.#child === null) return;
    this.#isCutOff = !this.#isCutOff;
    this.#options.onLine(this.#isCutOff ? "isolated" : "reconnected");
    this.#child.stdin!.write(".");
  }
}
