import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import type { ClientOptions } from "../../../src/client/index.ts";
import { freePorts } from "../../integration/server-process.ts";
import { skeinProgram, type ServerProgram } from "../ctl/servers.ts";
import { type Release, releasedSkein } from "../migration/previous-release.ts";
import { missingOracle, oraclePath } from "../oracles/oracles.ts";

/** The program that a member runs. */
export type Maker = "skein" | Release | "etcd" | `etcd-${"3.6" | "3.5" | "3.5.17" | "3.4"}`;

/** The certificates and password with which a test connects to the members. */
export type Credentials = Pick<ClientOptions, "tls" | "auth">;

const LOG_KEPT = 20_000;

/** One member of the cluster. Its process can be ended and started again. */
export interface Process {
  /** The name of the member in the cluster. */
  readonly id: string;
  readonly name: string;
  /** The program that the next `launch` starts. */
  maker: Maker;
  readonly endpoint: string;
  readonly peerUrl: string;
  readonly credentials?: Credentials;
  readonly dataDir: string;
  readonly args: readonly string[];
  /** The words before the program's command, such as those of a `SlowDisk`. */
  readonly wrapper?: readonly string[];
  /** Value of `--initial-cluster`. For a newcomer, `join` sets it. */
  initialCluster: string;
  child: ChildProcess | null;
  log: string;
}

function programOf(maker: Maker, skein: ServerProgram): ServerProgram {
  if (maker === "skein") return skein;
  if (maker === "previous-skein" || maker === "oldest-skein") return releasedSkein(maker);
  const version = maker === "etcd" ? "3.7" : maker.slice("etcd-".length);
  const command = oraclePath("etcd", version);
  if (command === undefined) throw new Error(missingOracle("etcd", version));
  return { label: `etcd ${version}`, command, prefix: [] };
}

function newProcess(dir: string, id: string, maker: Maker, urls: readonly string[]): Process {
  const dataDir = path.join(dir, id);
  const [clientUrl, peerUrl] = urls as [string, string];
  const args = [
    ...["--name", id, "--data-dir", dataDir, "--log-level", "warn"],
    ...["--listen-client-urls", clientUrl, "--advertise-client-urls", clientUrl],
    ...["--listen-peer-urls", peerUrl, "--initial-advertise-peer-urls", peerUrl],
  ];
  const name = `${id} (${maker})`;
  const endpoint = new URL(clientUrl).host;
  const where = { endpoint, peerUrl, dataDir };
  return { id, name, maker, ...where, args, initialCluster: "", child: null, log: "" };
}

function initialClusterOf(members: readonly Process[]): string {
  return members.map(({ id, peerUrl }) => `${id}=${peerUrl}`).join(",");
}

/** Options of `ProcessCluster.start`. `newcomers`: number of members that are not started yet. */
export interface StartOptions {
  readonly newcomers?: number;
  /** Default: the program of the first member. */
  readonly newcomerMaker?: Maker;
  /** Of all client and peer URLs. With https, `flags` must name the certificates. */
  readonly scheme?: "http" | "https";
  readonly flags?: readonly string[];
  /** Additional flags for each member, by index. */
  readonly memberFlags?: readonly (readonly string[])[];
  /** The `wrapper` of each member, by index. */
  readonly wrappers?: readonly (readonly string[])[];
  readonly credentials?: Credentials;
  /** Default: the server of this clone. */
  readonly skein?: ServerProgram;
}

/** A cluster whose members are processes of their own, each running Skein or etcd. */
export class ProcessCluster {
  readonly members: readonly Process[];
  readonly #dir: string;
  readonly #skein: ServerProgram;

  private constructor(members: readonly Process[], dir: string, skein: ServerProgram) {
    this.members = members;
    this.#dir = dir;
    this.#skein = skein;
  }

  /**
   * Starts a member for each of `makers`, without waiting until they serve. The `newcomers` come
   * last in `members`; they are only prepared.
   */
  static async start(
    makers: readonly Maker[],
    {
      newcomers = 0,
      newcomerMaker = makers[0]!,
      scheme = "http",
      flags = [],
      memberFlags = [],
      wrappers = [],
      credentials = {},
      skein = skeinProgram(),
    }: StartOptions = {},
  ): Promise<ProcessCluster> {
    const dir = mkdtempSync(path.join(tmpdir(), "skein-cluster-"));
    const all = [...makers, ...Array.from({ length: newcomers }, () => newcomerMaker)];
    const urls = (await freePorts(2 * all.length)).map((port) => `${scheme}://127.0.0.1:${port}`);
    const members = all.map((maker, at) => {
      const member = newProcess(dir, `m${at}`, maker, urls.splice(0, 2));
      return {
        ...member,
        args: [...member.args, ...flags, ...(memberFlags[at] ?? [])],
        wrapper: wrappers[at] ?? [],
        credentials,
      };
    });
    const first = members.slice(0, makers.length);
    const initialCluster = initialClusterOf(first);
    const started = new ProcessCluster(members, dir, skein);
    for (const member of first) {
      member.initialCluster = initialCluster;
      started.launch(member);
    }
    return started;
  }

  /** Starts a newcomer that was already added to the cluster of `others`. */
  join(newcomer: Process, others: readonly Process[], more: readonly string[] = []): void {
    newcomer.initialCluster = initialClusterOf([...others, newcomer]);
    this.launch(newcomer, ["--initial-cluster-state", "existing", ...more]);
  }

  launch(member: Process, more: readonly string[] = []): void {
    const { command, prefix } = programOf(member.maker, this.#skein);
    const cluster = ["--initial-cluster", member.initialCluster];
    const [program, ...words] = [...(member.wrapper ?? []), command, ...prefix];
    const child = spawn(program, [...words, ...member.args, ...cluster, ...more], {
      stdio: ["ignore", "pipe", "pipe"],
    });
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding("utf8").on("data", (text: string) => {
        member.log = (member.log + text).slice(-LOG_KEPT);
      });
    }
    member.child = child;
  }

  /** Ends the member's process with a signal and waits until it is gone. */
  async end(member: Process, signal: "SIGTERM" | "SIGKILL"): Promise<void> {
    const { child } = member;
    member.child = null;
    if (child === null || child.exitCode !== null || child.signalCode !== null) return;
    const gone = once(child, "exit");
    child.kill(signal);
    await gone;
  }

  /** Waits until the member's process ends by itself. */
  async exited(member: Process): Promise<void> {
    const { child } = member;
    member.child = null;
    if (child !== null && child.exitCode === null) await once(child, "exit");
  }

  async stop(): Promise<void> {
    await Promise.all(this.members.map((member) => this.end(member, "SIGKILL")));
    rmSync(this.#dir, { recursive: true, force: true });
  }
}
