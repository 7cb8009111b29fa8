/** Damages one of three server processes under load, and waits for it to repair itself. */
import assert from "node:assert/strict";
import { existsSync, renameSync, rmSync, statSync } from "node:fs";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Client } from "../../../src/client/index.ts";
import { type Maker, type Process, ProcessCluster } from "../../compat/cluster/processes.ts";
import { agree, ask, CALL_MS, leaderOf } from "../../compat/cluster/raft-snapshots.ts";
import { waitFor } from "../../until.ts";
import { Load } from "../campaign/load.ts";
import { databaseOf, diverge, flipText, hasText } from "./files.ts";

const MARKED = { key: "marked", value: "marked-0123456789" } as const;
const REPAIRED = "repaired this member";
const OFTEN = ["--self-repair-interval", "1s"];
const SKEIN: readonly Maker[] = ["skein", "skein", "skein"];
const MIXED: readonly Maker[] = ["skein", "skein", "etcd"];
const FILL_VALUE_BYTES = 16 * 1024;
const FILL_WRITERS = 32;

/** A cluster under load, with a marked value in every database. */
class Rig {
  readonly cluster: ProcessCluster;
  readonly client: Client;
  readonly #endpoints: readonly string[];
  #load: Load | null = null;
  /** The first revision that the load has written. */
  #firstRevision = 0;

  constructor(cluster: ProcessCluster) {
    this.cluster = cluster;
    this.#endpoints = cluster.members.map(({ endpoint }) => endpoint);
    this.client = new Client({ endpoints: this.#endpoints, timeoutMs: CALL_MS });
  }

  /** Writes the marked value and `megabytes` of others, and starts the load. */
  async prepare(seed: number, megabytes: number): Promise<void> {
    await waitFor("first write", () => this.client.kv.put(MARKED.key, MARKED.value));
    // Later values keep the load's writes away from the marked page.
    for (let i = 0; i < 8; i += 1) await this.client.kv.put(`pad/${i}`, "x".repeat(2000));
    const value = Buffer.alloc(FILL_VALUE_BYTES, "v");
    const database = databaseOf(this.cluster.members[0]!.dataDir);
    let next = 0;
    const fill = async (): Promise<void> => {
      while (statSync(database).size < megabytes * 2 ** 20) {
        await waitFor("write", () => this.client.kv.put(`fill/${next++}`, value));
      }
    };
    await Promise.all(Array.from({ length: FILL_WRITERS }, fill));
    this.#firstRevision = (await this.whole()) + 1;
    await waitFor("commit of the marked value", async () =>
      this.cluster.members.every(({ dataDir }) => megabytes > 0 || hasText(dataDir, MARKED.value)),
    );
    this.#load = new Load(this.#endpoints, seed);
    await this.#load.probe.during(async () => {});
  }

  close(): void {
    this.#load?.close();
    this.client.close();
  }

  /** Waits until every member is a voter with the newest revision, and returns that. */
  async whole(): Promise<number> {
    const { header } = await waitFor("read", () => this.client.kv.range(MARKED.key));
    await waitFor("three voters", async () => {
      const { members } = await this.client.cluster.memberList();
      return members.filter(({ isLearner, name }) => !isLearner && name !== "").length === 3;
    });
    await agree(this.cluster.members, header.revision);
    return header.revision;
  }

  async member(role: "leader" | "follower"): Promise<Process> {
    const leader = await waitFor("leader", () => leaderOf(this.cluster.members));
    return role === "leader" ? leader : this.cluster.members.find((each) => each !== leader)!;
  }

  /** Kills `member`, changes its files, and starts it with the `flags` added. */
  async offline(member: Process, change: () => void, flags: readonly string[] = []): Promise<void> {
    await this.cluster.end(member, "SIGKILL");
    change();
    member.log = "";
    this.cluster.launch(member, flags);
  }

  /** Runs `damage`, and waits for the repair. No read may return a value from a damaged page. */
  async repaired(member: Process, damage: () => Promise<void> | void): Promise<string> {
    const waitMs = await this.#load!.probe.during(async () => {
      member.log = "";
      await damage();
      const { child } = member;
      await waitFor(`repair of ${member.name}`, async () => member.log.includes(REPAIRED));
      await this.whole();
      assert.equal(await markedAt(member), MARKED.value);
      assert.ok(child!.exitCode === null, "the process has stayed");
    });
    assert.deepEqual((await this.client.maintenance.alarmList()).alarms, []);
    return `longest wait of a client ${waitMs.toFixed(0)} ms`;
  }

  async stopLoad(): Promise<void> {
    await this.#load!.stop();
  }

  async verify(): Promise<void> {
    await this.#load!.stop();
    await agree(this.cluster.members, await this.#load!.verify(this.#firstRevision));
  }
}

async function markedAt(member: Process): Promise<string> {
  const get = (client: Client) => client.kv.get(MARKED.key, { serializable: true });
  return new TextDecoder().decode((await ask(member, CALL_MS, get))?.value);
}

function idOf(member: Process): Promise<bigint> {
  return ask(
    member,
    CALL_MS,
    async (client) => (await client.maintenance.status()).header.memberId,
  );
}

interface Scenario {
  readonly makers?: readonly Maker[];
  readonly flags?: readonly string[];
  readonly run: (rig: Rig) => Promise<string>;
}

const SCENARIOS: Readonly<Record<string, Scenario>> = {
  "a flipped page that a client reads": {
    run: async (rig) => {
      const member = await rig.member("follower");
      const id = await idOf(member);
      // A restart empties the page cache.
      await rig.cluster.end(member, "SIGTERM");
      rig.cluster.launch(member);
      await waitFor("start", () => idOf(member));
      const note = await rig.repaired(member, async () => {
        flipText(member.dataDir, MARKED.value);
        // The read fails, or the client repeats it after the repair.
        assert.equal(await markedAt(member).catch(() => MARKED.value), MARKED.value);
        await waitFor("stop", async () => member.log.includes("stops serving to repair itself"));
      });
      assert.equal(await idOf(member), id);
      assert.ok(existsSync(`${member.dataDir}/member/damaged/db`));
      return note;
    },
  },
  "a flipped page of the leader that nobody reads": {
    flags: OFTEN,
    run: async (rig) => {
      const member = await rig.member("leader");
      return rig.repaired(member, () => flipText(member.dataDir, MARKED.value));
    },
  },
  "a database that is deleted while its member runs": {
    flags: OFTEN,
    run: async (rig) => {
      const member = await rig.member("leader");
      return rig.repaired(member, () => rmSync(databaseOf(member.dataDir)));
    },
  },
  "a diverged value, and then a deleted database on another member": {
    flags: ["--snapshot-count", "10"],
    run: async (rig) => {
      const [one, other] = rig.cluster.members as [Process, Process];
      await rig.repaired(one, () => rig.offline(one, () => diverge(one.dataDir, MARKED.value)));
      await waitFor("confirmation", async () => !existsSync(`${one.dataDir}/member/copied`));
      return rig.repaired(other, () => rig.offline(other, () => rmSync(databaseOf(other.dataDir))));
    },
  },
  "a lost log, and then a lost directory": {
    flags: OFTEN,
    run: async (rig) => {
      const member = await rig.member("leader");
      const ids = new Set([await idOf(member)]);
      let note = "";
      for (const dir of [`${member.dataDir}/member/wal`, member.dataDir]) {
        const flags = dir === member.dataDir ? ["--rejoin"] : [];
        const lose = (): void => rmSync(dir, { recursive: true });
        note = await rig.repaired(member, () => rig.offline(member, lose, flags));
        ids.add(await idOf(member));
      }
      assert.equal(ids.size, 3);
      return note;
    },
  },
  "a wiped majority, and then its directories back": {
    run: async (rig) => {
      const { cluster } = rig;
      const [kept, ...wiped] = cluster.members as [Process, Process, Process];
      await rig.stopLoad();
      for (const member of cluster.members) await cluster.end(member, "SIGTERM");
      for (const member of wiped) {
        renameSync(member.dataDir, `${member.dataDir}.right`);
        cluster.launch(member);
      }
      await waitFor("write", () => ask(wiped[0], CALL_MS, ({ kv }) => kv.put("other", "history")));
      cluster.launch(kept);
      await waitFor("alarm", async () => {
        const { alarms } = await ask(wiped[0], CALL_MS, (client) => client.maintenance.alarmList());
        return alarms.length > 0;
      });
      assert.equal(await waitFor("read", () => markedAt(kept)), MARKED.value);
      for (const member of wiped) await cluster.end(member, "SIGKILL");
      for (const member of wiped) {
        rmSync(member.dataDir, { recursive: true });
        renameSync(`${member.dataDir}.right`, member.dataDir);
        cluster.launch(member);
      }
      await rig.whole();
      return "the last member has kept its keys";
    },
  },
  "beside etcd, a diverged value raises the alarm": {
    makers: MIXED,
    run: async (rig) => {
      const member = rig.cluster.members[0]!;
      await rig.offline(member, () => diverge(member.dataDir, MARKED.value), OFTEN);
      const [alarm] = await waitFor("alarm", async () => {
        const { alarms } = await rig.client.maintenance.alarmList();
        return alarms.length > 0 && alarms;
      });
      assert.equal(alarm!.memberID, await idOf(member));
      assert.ok(!member.log.includes(REPAIRED));
      await rig.offline(member, () => {}, [...OFTEN, "--self-repair"]);
      await waitFor("repair", async () => member.log.includes(REPAIRED));
      await rig.client.maintenance.alarmDisarm(alarm!);
      await rig.whole();
      return "repaired with --self-repair";
    },
  },
};

/** Deletes a follower's database, and times its return. */
function timedRepair(): Scenario {
  const run = async (rig: Rig): Promise<string> => {
    const member = await rig.member("follower");
    const bytes = statSync(databaseOf(member.dataDir)).size;
    const beganMs = performance.now();
    let seconds = "";
    const note = await rig.repaired(member, async () => {
      await rig.offline(member, () => rmSync(databaseOf(member.dataDir)));
      const read = (): Promise<unknown> => ask(member, 1000, (client) => client.kv.get(MARKED.key));
      await waitFor("repair", async () => member.log.includes(REPAIRED));
      await waitFor("linearizable read", read);
      seconds = ((performance.now() - beganMs) / 1000).toFixed(1);
    });
    return `${(bytes / 2 ** 20).toFixed(0)} MiB in ${seconds} s, ${note}`;
  };
  return { run };
}

/** `--only PATTERN` selects scenarios. `--megabytes N` only times the repair of that much data. */
export async function run({ seed, args }: LongOptions): Promise<LongResult> {
  const given = (flag: string): string | undefined =>
    args.includes(flag) ? args[args.indexOf(flag) + 1] : undefined;
  const megabytes = given("--megabytes");
  const all = megabytes === undefined ? SCENARIOS : { timed: timedRepair() };
  const chosen = Object.entries(all).filter(([name]) => name.match(given("--only") ?? ""));
  let failed = 0;
  for (const [name, { makers = SKEIN, flags = [], run: scenario }] of chosen) {
    // Warnings about slow calls would push the repair out of the kept log.
    const quiet = ["--warning-unary-request-duration", "1m"];
    const cluster = await ProcessCluster.start(makers, { flags: [...quiet, ...flags] });
    const rig = new Rig(cluster);
    try {
      await rig.prepare(seed, Number(megabytes ?? 0));
      const note = await scenario(rig);
      await rig.verify();
      console.log(`ok  ${name}: ${note}`);
    } catch (error) {
      failed += 1;
      console.log(`FAILED  ${name}: ${(error as Error).stack}`);
      for (const member of cluster.members) console.log(member.name, member.log.slice(-1000));
    } finally {
      rig.close();
      await cluster.stop();
    }
  }
  return { passed: chosen.length - failed, failed };
}
