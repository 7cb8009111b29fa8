/** The programs of one run of a row, and the CPU time that they use. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { missingOracle, oraclePath } from "../../test/compat/oracles/oracles.ts";
import { cleanEnv, Program, ROOT } from "../../test/integration/program.ts";
import { freePort } from "../../test/integration/server-process.ts";
import { until } from "../../test/until.ts";
import { load, type LoadFlags } from "../loader.ts";
import { PERF_ARGS, startPerf } from "../perf.ts";
import { treeCpuMs } from "../proc.ts";
import { requireVerified } from "../round.ts";
import { isListening, type Server, spawnAlone, type StartOptions } from "../servers.ts";
import { STOP_MS, untilHealthy } from "../servers.ts";

/** One feature, through one interface. */
export interface Row {
  readonly name: string;
  /** What Skein is compared with. Without it, the row shows only time and growth. */
  readonly peer?: string;
  /** The large input, in `unit`s. The small one is a tenth of it. */
  readonly size: number;
  readonly unit: string;
  /** Prepares, calls `stage.read` or `stage.write`, and throws if the result is wrong. */
  readonly run: (stage: Stage, size: number) => Promise<unknown>;
}

/** What all stages of a benchmark run share. */
export interface Shared {
  readonly dir: string;
  readonly packageDir: string;
  /** The paths of prepared data, which rows only read or copy. */
  readonly prepared: Map<string, string>;
}

/** The prefix of skein-load's keys. */
export const PREFIX = "bench/";
/** Servers have committed their changes after this time, and that work belongs to the writes. */
const COMMIT_MS = 1500;
/** A job begins once its servers use less than `cpuMs` in `ms`, or after `tries` such periods. */
const IDLE = { ms: 200, cpuMs: 10, tries: 50 } as const;
const PERF_ATTACH_MS = 1000;
const SKEIN_PROGRAMS = { etcd: "skein", etcdctl: "skeinctl", etcdutl: "skeinutl" } as const;
/** Runs a command, and appends its user and system time to its standard error. */
const TIMED = ["bash", "-c", String.raw`TIMEFORMAT=$'\n%3U %3S'; time "$@"`, "bash"];

/** The path of one of etcd's programs. @throws Error if it is not built. */
export function oracle(name: keyof typeof SKEIN_PROGRAMS, series = "3.7"): string {
  return oraclePath(name, series) ?? assert.fail(missingOracle(name, series));
}

/** The flags of etcdctl or skeinctl for `server`. */
export function flagsFor({ address }: Server): string[] {
  return [`--endpoints=${address}`, "--command-timeout=120s"];
}

/** Runs skein-load, whose own time does not count. @throws Error if an answer is wrong. */
export async function checkedLoad(addr: string, flags: LoadFlags): Promise<void> {
  requireVerified(await load({ addr, seconds: 120, ...flags }));
}

/** One run of a row, with either Skein's programs or the peer's. Disposal ends them all. */
export class Stage extends AsyncDisposableStack {
  readonly isSkein: boolean;
  readonly shared: Shared;
  /** An empty directory for this run. */
  readonly dir: string;
  /** The cost of the measured job so far. */
  readonly cost = { cpuMs: 0, wallMs: 0 };
  /** The long-running processes whose CPU time counts. */
  readonly pids = new Set<number>();
  /** The file for perf's profile of the measured job, if one is wanted. */
  readonly #profile: string | undefined;
  /** The CPU time of the commands that have ended. */
  #commandsMs = 0;

  constructor(isSkein: boolean, shared: Shared, profile?: string) {
    super();
    this.isSkein = isSkein;
    this.shared = shared;
    this.#profile = profile;
    this.dir = mkdtempSync(path.join(shared.dir, "stage-"));
    this.defer(() => rmSync(this.dir, { recursive: true, force: true }));
  }

  /** The command line of one of etcd's programs, or of Skein's packaged counterpart. */
  program(name: keyof typeof SKEIN_PROGRAMS): string[] {
    if (!this.isSkein) return [oracle(name)];
    return this.node(path.join(this.shared.packageDir, "dist", `${SKEIN_PROGRAMS[name]}.cjs`));
  }

  node(...args: string[]): string[] {
    // V8 prints its log unless it can go to a regular file.
    const profiling = this.#profile ? [...PERF_ARGS, `--logfile=${this.dir}/v8.log`] : [];
    return [process.execPath, ...profiling, ...args];
  }

  /** Starts a member, and does not wait for it. */
  async spawnMember(options: Partial<StartOptions> = {}): Promise<Server> {
    const name = this.isSkein ? "skein" : "etcd-3.7";
    const command = this.program("etcd");
    const member = await spawnAlone({ name, command, baseDir: this.dir, ...options });
    this.pids.add(member.pid);
    return this.adopt(member, () => member.stop());
  }

  async member(options: Partial<StartOptions> = {}): Promise<Server> {
    const member = await this.spawnMember(options);
    await untilHealthy(member.address, [member], options.tls);
    return member;
  }

  #spawn(command: readonly string[]): Program {
    assert.ok(!this.disposed, "the run has ended");
    // The program has its own process group, so Ctrl-C would not reach it.
    const bound = ["setpriv", "--pdeathsig=KILL", ...command];
    return this.adopt(new Program(bound, cleanEnv(), ROOT), async (program) => {
      if (program.child.exitCode === null) program.kill("SIGTERM");
      using _timer = setTimeout(() => program.kill("SIGKILL"), STOP_MS);
      await program.exited;
    });
  }

  /** Starts a program that runs until the stage ends. */
  daemon(command: readonly string[]): Program {
    const program = this.#spawn(command);
    this.pids.add(program.child.pid!);
    return program;
  }

  /** Starts a subcommand of the server in front of `member`, and returns its address. */
  async proxy(member: Server, args: readonly string[], flag = "--listen-addr"): Promise<string> {
    const address = `127.0.0.1:${await freePort()}`;
    const flags = [`--endpoints=${member.address}`, `${flag}=${address}`];
    const program = this.daemon([...this.program("etcd"), ...args, ...flags]);
    await until(() => {
      assert.equal(program.child.exitCode, null, program.stderr);
      return isListening(address);
    });
    return address;
  }

  /** Runs a command whose time does not count, and returns what it printed. */
  async helper(command: readonly string[]): Promise<Program> {
    const program = this.#spawn(command);
    program.child.stdin!.end();
    const { code } = await program.exited;
    assert.equal(code, 0, `${command.join(" ")}: ${program.stderr}`);
    return program;
  }

  /** Runs a command whose time counts, and returns its output. */
  async command(command: readonly string[]): Promise<string> {
    const { stdout, stderr } = await this.helper([...TIMED, ...command]);
    const [, user, system] = /(\S+) (\S+)\n$/.exec(stderr.replaceAll(",", "."))!;
    this.#commandsMs += 1000 * (Number(user) + Number(system));
    return stdout;
  }

  ctl(member: Server, ...args: string[]): Promise<string> {
    return this.command([...this.program("etcdctl"), ...flagsFor(member), ...args]);
  }

  utl(...args: string[]): Promise<string> {
    return this.command([...this.program("etcdutl"), ...args]);
  }

  /** Prepares or checks with the real etcdctl, on both sides. */
  async etcdctl(member: Server, ...args: string[]): Promise<string> {
    return (await this.helper([oracle("etcdctl"), ...flagsFor(member), ...args])).stdout;
  }

  #cpuMs(): number {
    return this.pids.values().reduce((sum, pid) => sum + treeCpuMs(pid), this.#commandsMs);
  }

  /** Measures a job that leaves the servers nothing to do afterwards. */
  async read<T>(job: () => Promise<T>, settleMs = 0): Promise<T> {
    for (let tries = 0; this.pids.size > 0 && tries < IDLE.tries; tries++) {
      const earlierMs = this.#cpuMs();
      await sleep(IDLE.ms);
      if (this.#cpuMs() - earlierMs < IDLE.cpuMs) break;
    }
    // Commands inherit perf from this process. They end with _exit, so --cpu-prof would miss them.
    await using perf = this.#profile ? startPerf([process.pid, ...this.pids], this.#profile) : null;
    if (perf) await sleep(PERF_ATTACH_MS);
    const beforeMs = this.#cpuMs();
    const startMs = performance.now();
    const result = await job();
    this.cost.wallMs += performance.now() - startMs;
    await sleep(settleMs);
    this.cost.cpuMs += this.#cpuMs() - beforeMs;
    return result;
  }

  /** Waits for the commit of earlier writes, so that it does not count for the next job. */
  settle(): Promise<void> {
    return sleep(COMMIT_MS);
  }

  /** Measures a job, and the commit that follows it. */
  write<T>(job: () => Promise<T>): Promise<T> {
    return this.read(job, COMMIT_MS);
  }
}
