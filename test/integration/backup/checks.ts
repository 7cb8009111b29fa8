/** What the backup tests share: skeinutl in this process, random writes and checks of a target. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { existsSync, rmSync } from "node:fs";
import type { Prng } from "../../../src/base/prng.ts";
import { realWorld } from "../../../src/cli/utl/program.ts";
import { runUtl } from "../../../src/cli/utl/run.ts";
import { type Client, compare, ops } from "../../../src/client/index.ts";
import { startMember } from "../../../src/embed/embedded-member.ts";
import type { MemberOptions } from "../../../src/embed/options.ts";
import { type Backup, changesFiles, snapshotFiles } from "../../../src/programs/backup/catalog.ts";
import { openRepository, type Repository } from "../../../src/programs/backup/repository.ts";
import { waitFor } from "../../until.ts";

const KEYS = 200;
const LEASES = 8;

export interface Outcome {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

/** A target, with what a user needs to read it, and a directory for restores. */
export class Place {
  readonly location: string;
  readonly dir: string;
  readonly env: Readonly<Record<string, string>>;
  keyFile = "";

  constructor(location: string, dir: string, env: Readonly<Record<string, string>> = {}) {
    this.location = location;
    this.dir = dir;
    this.env = env;
  }

  get keyFlags(): string[] {
    return this.keyFile === "" ? [] : ["--backup-key-file", this.keyFile];
  }

  repository(): Promise<Repository> {
    const flag = (name: string): string => (name === "backup-key-file" ? this.keyFile : "");
    return openRepository(this.location, flag, { env: this.env });
  }

  async backups(): Promise<readonly Backup[]> {
    return (await (await this.repository()).readCatalog())?.backups ?? [];
  }

  /** Waits until the newest backup has `revision`, and meets `also`. */
  reached(revision: number, also: (backup: Backup) => boolean = () => true): Promise<Backup> {
    return waitFor(`backup of revision ${revision}`, async () => {
      const newest = (await this.backups()).at(-1);
      return newest !== undefined && newest.end.revision >= revision && also(newest) && newest;
    });
  }

  /** Runs `skeinutl backup COMMAND --from …`. */
  utl(command: string, ...flags: string[]): Promise<Outcome> {
    return this.run("backup", command, "--from", this.location, ...this.keyFlags, ...flags);
  }

  /** Runs skeinutl. */
  async run(...args: string[]): Promise<Outcome> {
    let out = "";
    let err = "";
    const world = {
      ...realWorld(),
      env: this.env,
      isTerminal: false,
      out: (text: string) => void (out += text),
      err: (text: string) => void (err += text),
    };
    return { code: await runUtl(args, world, "test"), out, err };
  }

  /** The flags that restore the newest state. It takes none while there is only one history. */
  async newest(): Promise<string[]> {
    const histories = new Set((await this.backups()).map(({ history }) => history));
    return histories.size > 1 ? ["--to-time=2100-01-01T00:00:00Z", "--allow-gap"] : [];
  }

  /** Restores with `flags`, and starts a member on the result for `use`. */
  async restored<T>(
    flags: readonly string[],
    use: (client: Client, outcome: Outcome) => Promise<T>,
    options: MemberOptions = {},
  ): Promise<T> {
    const dataDir = `${this.dir}/${randomUUID()}`;
    const outcome = await this.utl("restore", "--data-dir", dataDir, ...flags);
    assert.equal(outcome.code, 0, outcome.err);
    try {
      await using member = await startMember({ dataDir, ...options });
      return await use(member.client(), outcome);
    } finally {
      rmSync(dataDir, { recursive: true });
    }
  }

  /** Asserts that a restore to the revision of `expected` gives that state. */
  assertRestores(expected: State): Promise<void> {
    return this.restored(["--no-bump", `--to-revision=${expected.revision}`], async (client) =>
      assert.deepEqual(await stateOf(client), expected),
    );
  }

  /** Damages each kind of file of the newest backup in each way. `remove` deletes a file. */
  async assertDamageIsNamed(remove: (name: string) => Promise<void> | void): Promise<void> {
    const { target } = await this.repository();
    const backup = (await this.backups()).at(-1)!;
    const changes = changesFiles(backup);
    assert.ok(changes.length > 2);
    const other = (await target.get(changes[1]!))!;
    const dataDir = `${this.dir}/refused`;
    for (const name of [snapshotFiles(backup)[0]!, changes[0]!, changes.at(-1)!, "catalog"]) {
      const good = (await target.get(name))!;
      const flipped = good.map((byte, at) => (at === good.length >> 1 ? byte ^ 1 : byte));
      for (const bad of [null, good.subarray(0, -1), flipped, other]) {
        await (bad === null ? remove(name) : target.put(name, bad));
        const outcomes = [
          await this.utl("verify", "--backup", backup.id, "--temp-dir", this.dir),
          await this.utl("restore", "--data-dir", dataDir),
          ...(bad === null ? [await this.utl("list")] : []),
        ];
        for (const { code, err } of outcomes) {
          assert.equal(code, 1, name);
          assert.match(err, new RegExp(`${name} is (missing|damaged)|missing: ${name}`));
        }
        assert.ok(!existsSync(`${dataDir}/member`));
      }
      await target.put(name, good);
    }
  }
}

/** All keys with their revisions, versions and leases. */
export interface State {
  readonly revision: number;
  readonly keys: readonly string[];
}

/** The state at `revision`; 0 is the newest. */
export async function stateOf({ kv }: Client, revision = 0): Promise<State> {
  const { header, kvs } = await kv.range("", { prefix: true, revision });
  const keys = kvs.map(({ key, value, createRevision, modRevision, version, lease }) =>
    [Buffer.from(key), Buffer.from(value), createRevision, modRevision, version, lease].join(" "),
  );
  return { revision: revision || header.revision, keys };
}

/** Makes one request of any kind that changes keys or leases. It may be refused. */
export function randomWrite({ kv, lease }: Client, prng: Prng): Promise<unknown> {
  const key = (): string => `k/${prng.uint32() % KEYS}`;
  const value = String(prng.uint32());
  const id = BigInt(1 + (prng.uint32() % LEASES));
  const kind = prng.uint32() % 16;
  if (kind < 2) return lease.grant(3600, { id });
  if (kind === 2) return lease.revoke(id);
  if (kind === 3) return kv.delete(key(), { prefix: true });
  if (kind < 8) return kv.put(key(), value, { lease: id });
  if (kind > 10) return kv.put(key(), value);
  return kv
    .txn()
    .if(compare.version(key(), ">", 0))
    .then(ops.put(key(), value), ops.put("txn", value))
    .else(ops.delete(key()))
    .commit();
}
