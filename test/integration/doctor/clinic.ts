/** A real cluster, and an operator who runs the doctor and pastes its commands into a shell. */
import assert from "node:assert/strict";
import path from "node:path";
import { EXIT_CODES, type Report } from "../../../src/cli/ctl/doctor/report.ts";
import { Client } from "../../../src/client/index.ts";
import type { Finding } from "../../../src/doctor/texts.ts";
import {
  type Maker,
  type Process,
  ProcessCluster,
  type StartOptions,
} from "../../compat/cluster/processes.ts";
import { eventually as repeat } from "../../until.ts";
import { cleanEnv, Program, ROOT } from "../program.ts";

/** etcd probes its peers only every 30 s. */
const WAIT_MS = 120_000;
export const MAIN = path.join(ROOT, "src/cli/ctl/main.ts");
export const PASSWORD = "s3cret";
const SKEINCTL = `skeinctl() { "${process.execPath}" "${MAIN}" "$@" <<<${PASSWORD}; }`;

/** Sets skeinctl's clock three hours ahead, so that a new cluster looks old to it. */
export const HOURS_LATER = {
  NODE_OPTIONS: "--import=data:text/javascript,{let{now}=Date;Date.now=()=>now()+3*36e5}",
};

/** Repeats `attempt` until it does not throw, with a pace and a limit for runs of the doctor. */
export function eventually<T>(attempt: () => Promise<T> | T): Promise<T> {
  return repeat(attempt, { timeoutMs: WAIT_MS, intervalMs: 1000 });
}

/** Runs a line in a shell, and types the password if it is asked for. */
export async function shell(line: string, env: Record<string, string> = {}) {
  const program = new Program(["bash", "-c", `${SKEINCTL}\n${line}`], cleanEnv(env), ROOT);
  program.child.stdin!.end();
  const { code } = await program.exited;
  return { code, out: program.stdout, err: program.stderr };
}

/** Runs the doctor, and checks what holds for every report. */
export async function doctor(flags: string, env: Record<string, string> = {}): Promise<Report> {
  const { code, out, err } = await shell(`skeinctl doctor -w json ${flags}`, env);
  assert.ok(out.startsWith("{") && !out.includes(PASSWORD), out + err);
  const report = JSON.parse(out) as Report;
  assert.equal(code, EXIT_CODES[report.status]);
  for (const { commands } of report.findings) assert.ok(commands.length > 0);
  return report;
}

export class Clinic implements AsyncDisposable {
  readonly cluster: ProcessCluster;
  readonly client: Client;
  /** The operator knows only the first member. */
  flags: string;
  env: Record<string, string> = {};

  private constructor(cluster: ProcessCluster) {
    const { endpoint, credentials } = cluster.members[0]!;
    this.cluster = cluster;
    this.client = new Client({ endpoints: endpoint, ...credentials });
    this.flags = `--endpoints=${endpoint}`;
  }

  static async start(makers: readonly Maker[], options: StartOptions = {}): Promise<Clinic> {
    const clinic = new Clinic(await ProcessCluster.start(makers, options));
    await eventually(() => clinic.client.kv.get("a")).catch(async (error: unknown) => {
      await clinic[Symbol.asyncDispose]();
      throw error;
    });
    return clinic;
  }

  member(at: number): Process {
    return this.cluster.members[at]!;
  }

  async restart(at: number, ...flags: string[]): Promise<void> {
    await this.cluster.end(this.member(at), "SIGTERM");
    this.cluster.launch(this.member(at), flags);
  }

  /** Makes a member the leader. */
  lead(at: number): Promise<string> {
    const endpoints = this.cluster.members.map(({ endpoint }) => endpoint).join();
    return this.paste(`skeinctl move-leader m${at} --endpoints=${endpoints}`);
  }

  /** Waits until the doctor has exactly these findings, in this order. */
  expect(...ids: Finding["id"][]): Promise<Report> {
    return eventually(async () => {
      const report = await doctor(this.flags, this.env);
      const found = report.findings.map(({ id }) => id);
      assert.deepEqual(found, ids, `expected [${ids.join()}]: ${JSON.stringify(report.findings)}`);
      return report;
    });
  }

  /** Repeats a line until it succeeds: etcd refuses quick changes of members. */
  paste(line: string): Promise<string> {
    return eventually(async () => {
      const { code, out, err } = await shell(
        `cd ${path.dirname(this.member(0).dataDir)}\n${line}`,
        this.env,
      );
      assert.equal(code, 0, `${line}\n${out}${err}`);
      return out;
    });
  }

  /** Pastes the first finding's commands, also those in comments, and returns their output. */
  async follow({ findings }: Pick<Report, "findings">): Promise<string> {
    let output = "";
    for (const line of findings[0]!.commands) output += await this.paste(line.replace(/^# /, ""));
    return output;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.client.close();
    await this.cluster.stop();
  }
}
