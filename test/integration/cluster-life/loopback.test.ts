// The story of story.ts, with a folder and a process in place of each host.

import { execFile } from "node:child_process";
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { needs } from "../../../src/base/testing/needs.ts";
import { replaced, type Replacements } from "../../hosts/machines/guide.ts";
import { eventually } from "../../until.ts";
import { cleanEnv, type Program, ROOT, spawnServer } from "../program.ts";
import { freePorts } from "../server-process.ts";
import { type Address, type Name, type Site, tellStory } from "./story.ts";

/** What a busy machine can cause. Each command of the story may be repeated after it. */
const TRANSIENT = /deadline exceeded|timed out|leader|unhealthy cluster/u;

class Loopback implements Site {
  readonly root = "/";
  readonly home = mkdtempSync(path.join(tmpdir(), "skein-test-"));
  readonly backups = path.join(this.home, "backups");
  readonly #ports: readonly number[];
  readonly #programs = new Map<string, Program>();

  constructor(ports: readonly number[]) {
    this.#ports = ports;
  }

  addressOf(name: Name): Address {
    const at = 2 * "abcd".indexOf(name);
    return { host: "127.0.0.1", clientPort: this.#ports[at]!, peerPort: this.#ports[at + 1]! };
  }

  async admin(command: string, replacements: Replacements = {}): Promise<string> {
    const [tool, ...args] = replaced(command, replacements).split(" ");
    // On a busy machine, the backup can be behind at the chosen time.
    if (args.includes("--to-time")) args.push("--allow-gap");
    const options = { cwd: this.home, env: cleanEnv({ ETCDCTL_FOLDER: "prod/admin" }) };
    const program = path.join(ROOT, "bin", tool!);
    const run = () => promisify(execFile)(process.execPath, [program, ...args], options);
    return (await eventually(run, { retryOn: (error) => TRANSIENT.test(String(error)) })).stdout;
  }

  async install(name: Name): Promise<void> {
    this.#copy(name);
    await this.start(name);
  }

  async installBackup(): Promise<void> {
    this.#copy("backup");
    const args = ["backup", "--folder", this.#onHost("backup"), "--to", this.backups];
    this.#programs.set("backup", spawnServer(args));
  }

  async overwrite(folder: Name | "backup", file: string): Promise<void> {
    this.#copy(`${folder}/${file}`);
  }

  async destroy(name: Name): Promise<void> {
    await this.#kill(name);
    rmSync(this.#onHost(name), { recursive: true });
  }

  async applyRestore(name: Name): Promise<void> {
    this.#copy(name);
    await this.admin(`skeinutl restore apply prod.restore --config-file hosts/${name}/skein.yml`);
  }

  async start(name: Name): Promise<void> {
    this.#programs.set(name, spawnServer(["--config-file", this.#onHost(`${name}/skein.yml`)]));
  }

  /** The end of each program's log. */
  logs(): string {
    const tails = [...this.#programs].map(
      ([name, { stderr }]) => `${name}: ${stderr.slice(-3000)}`,
    );
    return tails.join("\n");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const name of this.#programs.keys()) await this.#kill(name);
    rmSync(this.home, { recursive: true });
  }

  #onHost(file: string): string {
    return path.join(this.home, "hosts", file);
  }

  #copy(file: string): void {
    cpSync(path.join(this.home, "prod", file), this.#onHost(file), { recursive: true });
  }

  async #kill(name: string): Promise<void> {
    const program = this.#programs.get(name);
    this.#programs.delete(name);
    program?.kill("SIGKILL");
    await program?.exited;
  }
}

test("a cluster's life under load loses no write", needs("POSIX signals"), async (t) => {
  await using site = new Loopback(await freePorts(8));
  await tellStory(site, async (title, body) => {
    let hasPassed = false;
    await t.test(title, async () => {
      await body();
      hasPassed = true;
    });
    if (!hasPassed) t.diagnostic(site.logs());
    return hasPassed;
  });
});
