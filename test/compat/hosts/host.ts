import assert from "node:assert/strict";
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

const SKEIN = [process.execPath, path.join(import.meta.dirname, "../../../scripts/start.cjs")];
const POLL_MS = 50;

/** A server process. Its log is copied to standard error. */
export class Server {
  readonly child: ChildProcess;
  readonly exited: Promise<unknown[]>;
  #log = "";
  #hasExited = false;

  constructor([command, ...args]: readonly string[]) {
    this.child = spawn(command!, args, { stdio: ["ignore", "ignore", "pipe"] });
    this.exited = once(this.child, "close").finally(() => (this.#hasExited = true));
    this.child.stderr!.on("data", (chunk: Buffer) => {
      this.#log += chunk.toString();
      process.stderr.write(chunk);
    });
  }

  /** Waits for a log line. Rejects if the server exits without it. */
  async logged(pattern: RegExp): Promise<this> {
    while (!pattern.test(this.#log)) {
      assert.ok(!this.#hasExited, `the server exited without logging ${pattern}`);
      await sleep(POLL_MS);
    }
    return this;
  }

  ready(): Promise<this> {
    return this.logged(/ready to serve client requests/);
  }

  async kill(): Promise<void> {
    this.child.kill("SIGKILL");
    await this.exited;
  }
}

/** The private machine of one scenario. The working directory is an empty tmpfs. */
export class Host {
  readonly isSkein: boolean;
  readonly #command: readonly string[];

  /** `server` is "skein" or the path of etcd. */
  constructor(server: string) {
    assert.equal(process.pid, 1, "a scenario must run in the suite's namespaces");
    this.isSkein = server === "skein";
    this.#command = this.isSkein ? SKEIN : [server];
    this.shell('ip link set lo up; mount -t tmpfs none "$PWD"');
    process.chdir(process.cwd());
  }

  shell(script: string): string {
    return execFileSync("sh", ["-ec", script], { encoding: "utf8" });
  }

  /** Mounts `text` over a file in /etc. */
  replaceEtc(name: string, text: string): void {
    writeFileSync(name, text);
    this.shell(`mount --bind ${name} /etc/${name}`);
  }

  /** `wrapper` is a command that executes the server, such as `nohup`. */
  start(flags: readonly string[] = [], wrapper: readonly string[] = []): Server {
    return new Server([...wrapper, ...this.#command, ...flags]);
  }

  /** Starts member `at` of a cluster. Member 0 has the default client port. */
  startMember(peerUrls: readonly string[], at: number, listenUrl = peerUrls[at]!): Server {
    const clientUrl = `http://127.0.0.1:${2379 - at}`;
    return this.start([
      `--name=m${at}`,
      `--initial-cluster=${peerUrls.map((url, each) => `m${each}=${url}`).join(",")}`,
      `--initial-advertise-peer-urls=${peerUrls[at]}`,
      `--listen-peer-urls=${listenUrl}`,
      `--listen-client-urls=${clientUrl}`,
      `--advertise-client-urls=${clientUrl}`,
    ]);
  }

  /** Calls the JSON gateway on the default client port, and returns the response body. */
  async call(method: string, request: object, host = "127.0.0.1"): Promise<string> {
    const options = { method: "POST", body: JSON.stringify(request) };
    return (await fetch(`http://${host}:2379/v3/${method}`, options)).text();
  }

  async put(host?: string): Promise<void> {
    assert.match(await this.call("kv/put", { key: "YQ==" }, host), /"revision"/);
  }
}
