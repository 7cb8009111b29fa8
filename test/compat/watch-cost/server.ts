/** One member whose work is measured, and the programs that a scenario runs against it. */
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { Client, ops } from "../../../src/client/index.ts";
import { cleanEnv, Program, ROOT } from "../../integration/program.ts";
import { freePorts } from "../../integration/server-process.ts";
import { until } from "../../until.ts";
import { type Maker, ProcessCluster } from "../cluster/processes.ts";
import { oraclePath } from "../oracles/oracles.ts";

/** The keys of one deletion. Their events are more than the 2 MiB of a fragment. */
export const KEYS = 60_000;
const TXN_KEYS = 5000;
const FLAGS = [`--max-txn-ops=${TXN_KEYS}`, "--election-timeout=1000", "--heartbeat-interval=100"];
/** For one wait, on a busy machine. */
const TIMEOUT_MS = 120_000;
const POLL_MS = 200;
/** Linux reports CPU time in these units. */
const TICK_MS = 10;

/** Polls until `probe` resolves with true. It may throw meanwhile. */
export function eventually(what: string, probe: () => unknown): Promise<void> {
  const polling = { what, timeoutMs: TIMEOUT_MS, intervalMs: POLL_MS, retryOn: () => true };
  return until(async () => (await probe()) === true, polling);
}

/** A free address on the loopback interface. */
export async function freeAddress(): Promise<string> {
  return `127.0.0.1:${(await freePorts(1))[0]}`;
}

/** A new cluster of one member. Disposing of it also ends its programs. */
export class MeasuredServer {
  readonly client: Client;
  readonly endpoint: string;
  readonly dir = mkdtempSync(path.join(tmpdir(), "skein-watch-cost-"));
  readonly #cluster: ProcessCluster;
  readonly #programs: Program[] = [];

  private constructor(cluster: ProcessCluster) {
    this.#cluster = cluster;
    this.endpoint = cluster.members[0]!.endpoint;
    this.client = new Client({ endpoints: this.endpoint, timeoutMs: TIMEOUT_MS });
  }

  static async start(maker: Maker): Promise<MeasuredServer> {
    const server = new MeasuredServer(await ProcessCluster.start([maker], { flags: FLAGS }));
    await eventually("the member", () => server.client.kv.range("a").then(Boolean));
    return server;
  }

  /** The member's user and system time so far. */
  get cpuMs(): number {
    const fields = this.#proc("stat").split(") ")[1]!.split(" ");
    return (Number(fields[11]) + Number(fields[12])) * TICK_MS;
  }

  /** The member's resident memory without the pages of files. */
  get memoryBytes(): number {
    return Number(/RssAnon:\s+(\d+)/.exec(this.#proc("status"))![1]) * 1024;
  }

  #proc(name: string): string {
    return readFileSync(`/proc/${this.#cluster.members[0]!.child!.pid}/${name}`, "utf8");
  }

  /** The value of `etcd_debugging_mvcc_NAME`. */
  async metric(name: "watcher_total" | "events_total"): Promise<number> {
    const text = await (await fetch(`http://${this.endpoint}/metrics`)).text();
    return Number(new RegExp(`^etcd_debugging_mvcc_${name} (.*)`, "m").exec(text)![1]);
  }

  untilWatched(): Promise<void> {
    return eventually("a watcher", async () => (await this.metric("watcher_total")) > 0);
  }

  /** Puts `KEYS` keys: the prefix, a long number, and the suffix. */
  async fill(prefix: string, value: string | Uint8Array = "v", suffix = ""): Promise<void> {
    for (let first = 0; first < KEYS; first += TXN_KEYS) {
      const success = Array.from({ length: TXN_KEYS }, (_, at) =>
        ops.put(prefix + String(first + at).padStart(36, "0") + suffix, value),
      );
      await this.client.kv.runTxn({ success });
    }
  }

  skein(...args: string[]): Program {
    return this.#start([process.execPath, path.join(ROOT, "src/cli/server/main.ts")], args);
  }

  skeinctl(...args: string[]): Program {
    return this.#start([process.execPath, path.join(ROOT, "src/cli/ctl/main.ts")], args);
  }

  etcdctl(...args: string[]): Program {
    return this.#start([oraclePath("etcdctl", "3.7")!], args);
  }

  #start(command: readonly string[], args: readonly string[]): Program {
    const line = ["setpriv", "--pdeathsig=KILL", ...command, ...args];
    const program = new Program([...line, `--endpoints=${this.endpoint}`], cleanEnv(), this.dir);
    this.#programs.push(program);
    return program;
  }

  /** The end of what each program has logged, for the report of a failure. */
  get logs(): string {
    return this.#programs.map(({ stderr }) => stderr.slice(-2000)).join("\n");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.client.close();
    for (const program of this.#programs) program.kill("SIGKILL");
    await Promise.all(this.#programs.map(({ exited }) => exited));
    await this.#cluster.stop();
    rmSync(this.dir, { recursive: true, force: true });
  }
}
