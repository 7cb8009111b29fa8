/** The suite `wine`: the npm scripts of a fresh clone on Windows' Node, with real etcd beside. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../scripts/test/long.ts";
import { oraclePath } from "../compat/oracles/oracles.ts";
import { cleanEnv, Program } from "../integration/program.ts";
import { freePorts } from "../integration/server-process.ts";
import { eventually, until } from "../until.ts";
import { missingWine, type Running, windowsPath, WineMachine } from "./wine-machine.ts";

const READY = /ready to serve client requests/;
const SERVER = /server.main\.ts/;
const PAGE_BYTES = 4096;

/** One member's directory and ports, for Skein on Windows and for etcd on Linux in turn. */
class Place {
  readonly dataDir: string;
  readonly #machine: WineMachine;
  readonly #url: string;
  readonly flags: readonly string[];

  constructor(machine: WineMachine, name: string, [client, peer]: readonly number[]) {
    this.#machine = machine;
    this.dataDir = `${machine.dir}/${name}`;
    this.#url = `http://127.0.0.1:${client}`;
    this.flags = [
      `--listen-client-urls=${this.#url}`,
      `--advertise-client-urls=${this.#url}`,
      `--listen-peer-urls=http://127.0.0.1:${peer}`,
    ];
  }

  etcdctl(...args: string[]): string {
    const words = [`--endpoints=${this.#url}`, ...args];
    return execFileSync(oraclePath("etcdctl")!, words, { encoding: "utf8", stdio: "pipe" }).trim();
  }

  get(key: string): string {
    return this.etcdctl("get", key, "--print-value-only");
  }

  npmStart(flags = this.flags): Running {
    return this.#machine.npm(
      `start -- --data-dir "${windowsPath(this.dataDir)}" ${flags.join(" ")}`,
    );
  }

  /** Runs `use` while Skein serves, and then kills the server. */
  async withSkein(use: (running: Running) => unknown, flags = this.flags): Promise<void> {
    const running = this.npmStart(flags);
    await running.saw(READY);
    await use(running);
    this.#machine.kill(SERVER);
    await running.exitCode;
  }

  async withEtcd(use: () => unknown): Promise<void> {
    const command = [oraclePath("etcd")!, `--data-dir=${this.dataDir}`, ...this.flags];
    const etcd = new Program(command, cleanEnv(), this.#machine.dir);
    try {
      await etcd.saw(READY);
      await use();
    } finally {
      etcd.kill("SIGTERM");
      await etcd.exited;
    }
  }
}

async function place(machine: WineMachine, name: string): Promise<Place> {
  return new Place(machine, name, await freePorts(2));
}

const SCENARIOS: Readonly<Record<string, (machine: WineMachine) => Promise<void>>> = {
  // This is the first scenario, because it begins with a clone that is not set up.
  async "cmd.exe runs no part of an argument, from whichever folder npm is started"(machine) {
    const given = ["a&echo", "b|c", "d>e", "h i&j", "(k)"];
    writeFileSync(`${machine.clone}/args.cjs`, 'console.log(process.argv.slice(2).join(";"))');
    const words = `run -s node -- args.cjs ${given.map((arg) => `"${arg}"`).join(" ")}`;
    for (const folder of ["docs", "."]) {
      const lines = (await machine.succeeds(words, folder)).trim().split(/\r?\n/);
      assert.equal(lines.at(-1), given.join(";"), folder);
    }
  },

  async "npm start serves etcdctl, keeps a second server out, and survives a kill"(machine) {
    const member = await place(machine, "killed");
    await member.withSkein(async (running) => {
      assert.match(running.output(), /Windows ignores file modes/);
      member.etcdctl("put", "before", "1");
      member.etcdctl("defrag");
      member.etcdctl("put", "after", "2");
      const second = member.npmStart((await place(machine, "")).flags);
      assert.equal(await second.exitCode, 1);
      assert.match(second.output(), /locked by another process/);
    });
    await member.withSkein(() => {
      assert.equal(member.get("before"), "1");
      assert.equal(member.get("after"), "2");
    });
  },

  async "a directory goes from Windows to etcd on Linux, and back"(machine) {
    const member = await place(machine, "shared");
    await member.withSkein(() => member.etcdctl("put", "windows", "1"));
    await member.withEtcd(() => member.etcdctl("put", "linux", member.get("windows")));
    await member.withSkein(() => assert.equal(member.get("linux"), "1"));
  },

  async "recover and restore rescue a damaged directory of etcd"(machine) {
    const damaged = await place(machine, "damaged data");
    await damaged.withEtcd(() => {
      for (let at = 0; at < 20; at += 1) damaged.etcdctl("put", `key-${at}`, `value-${at}`);
    });
    const database = `${damaged.dataDir}/member/snap/db`;
    writeFileSync(database, readFileSync(database).fill(0, 2 * PAGE_BYTES));
    const result = windowsPath(`${machine.dir}/recovered.db`);
    const recover = `run skeinutl -- recover --data-dir "${windowsPath(damaged.dataDir)}"`;
    const inside = machine.npm(`${recover} "${windowsPath(damaged.dataDir)}\\recovered.db"`);
    await inside.saw(/is inside/);
    const report = await machine.succeeds(`${recover} "${result}"`);
    assert.match(report, /file modes.*consistent/is);
    const [, printed] = /^ {2}node .*bin.skeinutl"? (snapshot restore .*?)\r?$/m.exec(report)!;
    await machine.succeeds(`run skeinutl -- ${printed}`);
    await machine.succeeds(`run skeinutl -- check "${windowsPath(database)}"`);
    await damaged.withEtcd(() => assert.equal(damaged.get("key-19"), "value-19"));
  },

  async "npm run cluster has TLS, and its members and files end with it"(machine) {
    const cluster = machine.npm("run cluster -- --tls");
    await cluster.saw(/get greeting|endpoint status/);
    const hints = [...cluster.output().matchAll(/^ {2}npm (run -s skeinctl .*?)\r?$/gm)];
    assert.match(await machine.succeeds(hints[0]![1]!), /^OK/m);
    assert.notEqual(machine.processes(/member-main/).length, 0);
    machine.kill(/cluster.main\.ts/);
    await until(() => machine.processes(/member-main/).length === 0);
    const [, name] = /data in .*(skein-cluster-\w+)/.exec(cluster.output())!;
    await until(() => !machine.temporaryFiles().includes(name!));
  },

  async "a learner installs a Raft snapshot"(machine) {
    const leader = await place(machine, "leader");
    const learner = await place(machine, "learner");
    const peerUrl = ({ flags }: Place): string => flags[2]!.split("=")[1]!;
    const own = (each: Place): string[] => [
      ...each.flags,
      `--initial-advertise-peer-urls=${peerUrl(each)}`,
    ];
    const first = `--initial-cluster=default=${peerUrl(leader)}`;
    const shortLog = ["--snapshot-count=5", "--snapshot-catchup-entries=1"];
    const join = async (): Promise<void> => {
      for (let at = 0; at < 20; at += 1) leader.etcdctl("put", "key", String(at));
      leader.etcdctl("member", "add", "b", "--learner", `--peer-urls=${peerUrl(learner)}`);
      const joins = [
        "--name=b",
        `${first},b=${peerUrl(learner)}`,
        "--initial-cluster-state=existing",
      ];
      await learner.npmStart([...own(learner), ...joins]).saw(/applied snapshot/);
      const read = () => learner.etcdctl("get", "key", "--consistency=s", "--print-value-only");
      await eventually(() => assert.equal(read(), "19"));
    };
    await leader.withSkein(join, [...own(leader), first, ...shortLog]);
  },

  async "npm run package writes the tarballs"(machine) {
    const [tarball] = /skeindb-[\d.]+tgz/.exec(await machine.succeeds("run package"))!;
    assert.ok(existsSync(`${machine.clone}/${tarball}`));
  },

  async "npm test passes"(machine) {
    console.log((await machine.succeeds("test")).trimEnd().split("\n").slice(-2).join("\n"));
  },
};

/** The size `ci` leaves out `npm test`, which takes ten minutes. */
export async function run({ size, args }: LongOptions): Promise<LongResult> {
  const options = { only: { type: "string", default: "" } } as const;
  const only = new RegExp(parseArgs({ args: [...args], options }).values.only);
  const missing = missingWine();
  if (missing !== null) throw new Error(missing);
  using machine = new WineMachine();
  const result = { passed: 0, failed: 0 };
  for (const [name, scenario] of Object.entries(SCENARIOS)) {
    if (!only.test(name) || (size === "ci" && name.startsWith("npm test"))) continue;
    try {
      await scenario(machine);
      result.passed += 1;
      console.log(`ok  ${name}`);
    } catch (error) {
      result.failed += 1;
      console.log(`FAILED ${name}`, error);
      machine.kill(/node\.exe/);
    }
  }
  return result;
}
