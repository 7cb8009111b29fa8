import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { HAS_SIGNALS } from "../../platform/node/system.ts";
import type { Member, MemberStatus } from "./controls.ts";
import type { Fault } from "./faults.ts";
import type { Reaper } from "./reaper.ts";
import type { MemberPorts } from "./layout.ts";
import type { PeerProxy } from "./peer-proxy.ts";

const READY_TEXT = "ready to serve client requests";
/**
 * How long a member may take to stop, ms. After that it is killed, which loses nothing: everything
 * acknowledged is on its disk.
 */
const STOP_MS = 5000;

export interface LocalMemberOptions {
  readonly ports: MemberPorts;
  /** The program and its arguments. */
  readonly command: readonly string[];
  readonly reaper: Reaper;
  /** Null if the member cuts its own connections: see member-main.ts. */
  readonly proxy: PeerProxy | null;
  readonly onLine: (line: string) => void;
}

/** A member of Skein or etcd in a child process, which never outlives this process. */
export class LocalMember implements Member {
  readonly ports: MemberPorts;
  status: MemberStatus | null = null;
  readonly #options: LocalMemberOptions;
  #child: ChildProcess | null = null;
  #fault: Fault | null = null;
  #isReady = false;
  /** The member was healed while its process was still ending. */
  #startsAgain = false;

  constructor(options: LocalMemberOptions) {
    this.#options = options;
    this.ports = options.ports;
  }

  get fault(): Fault | null {
    return this.#fault;
  }

  get isReady(): boolean {
    return this.#isReady;
  }

  /**
   * Starts the member. Resolves with true when it serves clients, with false when it has ended
   * before.
   */
  start(): Promise<boolean> {
    const { command, reaper, proxy, onLine } = this.#options;
    const child = reaper.spawn(command);
    this.#child = child;
    this.#fault = null;
    this.#startsAgain = false;
    proxy?.setCut(this.ports.peerPort, false);
    return new Promise((resolve) => {
      createInterface(child.stderr!).on("line", (line) => {
        onLine(line);
        if (!line.includes(READY_TEXT)) return;
        this.#isReady = true;
        resolve(true);
      });
      child.once("close", (code, signal) => {
        this.#child = null;
        this.#isReady = false;
        this.status = null;
        if (this.#fault !== "kill") this.#fault = "stop";
        onLine(`ended: ${signal ?? `code ${code}`}`);
        resolve(false);
        if (this.#startsAgain) void this.start();
      });
    });
  }

  inject(fault: Fault): void {
    this.#fault = fault;
    if (fault === "freeze") this.#child?.kill("SIGSTOP");
    else if (fault === "cut") this.#setCut(true);
    else void this.end(fault);
  }

  heal(): void {
    const fault = this.#fault;
    if (fault === null) return;
    this.status = null;
    if (this.#child === null) void this.start();
    else if (fault === "kill" || fault === "stop") this.#startsAgain = true;
    else {
      this.#fault = null;
      if (fault === "freeze") this.#child.kill("SIGCONT");
      else this.#setCut(false);
    }
  }

  /** Ends the process, also a frozen one, with SIGKILL or SIGTERM. */
  async end(how: "kill" | "stop"): Promise<void> {
    this.#startsAgain = false;
    const child = this.#child;
    if (child === null) return;
    const timer = setTimeout(() => child.kill("SIGKILL"), STOP_MS);
    child.kill(how === "kill" ? "SIGKILL" : "SIGTERM");
    if (HAS_SIGNALS) child.kill("SIGCONT");
    await once(child, "close");
    clearTimeout(timer);
  }

  #setCut(isCut: boolean): void {
    const { proxy, onLine } = this.#options;
    onLine(isCut ? "cut off" : "reconnected");
    if (proxy === null) this.#child?.stdin!.write(".");
    else proxy.setCut(this.ports.peerPort, isCut);
  }
}
