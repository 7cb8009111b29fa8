// Random histories are undone to a random revision, with a concurrent writer and with faults. The
// expected state is what the server itself returned at that revision.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Prng } from "../../../src/base/prng.ts";
import { clientStore, kvOf } from "../../../src/cli/ctl/undo/client-store.ts";
import { Client, EtcdError, GrpcCode } from "../../../src/client/index.ts";
import type { KeyRange, Kv, Store } from "../../../src/remote-store/store.ts";
import { applyUndo } from "../../../src/undo/undo-apply.ts";
import { planUndo } from "../../../src/undo/undo-plan.ts";
import { skeinProgram, startServer } from "../../compat/ctl/servers.ts";
import { oraclePath } from "../../compat/oracles/oracles.ts";
import { waitFor } from "../../until.ts";
import { Rig } from "../backup/rig.ts";
import { ctl } from "./ctl.ts";
import { compareFiles, FILE_TARGETS } from "./files.ts";

/** Low limits, so that a few keys need several transactions. */
const FLAGS = ["--max-txn-ops=7", "--max-request-bytes=4000", "--unsafe-no-fsync"];
const LETTERS = ["\0", "a", "b", "\xff"];
const SELECTIONS: readonly (readonly [string[], KeyRange])[] = [
  [["--prefix", ""], { start: "", end: "" }],
  [["--prefix", "a"], { start: "a", end: "b" }],
  [["--prefix", "a\xff"], { start: "a\xff", end: "b" }],
  [["--prefix", "\xff"], { start: "\xff", end: "" }],
  [["--from-key", "ab"], { start: "ab", end: "" }],
  [["aa", "bb"], { start: "aa", end: "bb" }],
  [["a"], { start: "a", end: "a\0" }],
];

interface State {
  readonly revision: number;
  readonly kvs: ReadonlyMap<string, Kv>;
}

class Round {
  readonly #client: Client;
  readonly #prng: Prng;
  readonly #selection: (typeof SELECTIONS)[number];
  /** What the concurrent writer has left in each key. */
  readonly #written = new Map<string, string | undefined>();

  constructor(client: Client, prng: Prng) {
    this.#client = client;
    this.#prng = prng;
    this.#selection = this.#pick(SELECTIONS);
  }

  #pick<T>(items: readonly T[]): T {
    return items[this.#prng.below(items.length)]!;
  }

  #key(): Buffer {
    const length = 1 + this.#prng.below(3);
    return Buffer.from(Array.from({ length }, () => this.#pick(LETTERS)).join(""), "latin1");
  }

  async state(): Promise<State> {
    const { header, kvs } = await this.#client.kv.range("", { prefix: true });
    return { revision: header.revision, kvs: new Map(kvs.map(kvOf).map((kv) => [kv.key, kv])) };
  }

  async writeHistory(): Promise<State> {
    const { kv, lease } = this.#client;
    const prng = this.#prng;
    const { id } = await lease.grant(3600);
    for (let left = prng.below(60); left > 0; left--) {
      const value = Buffer.alloc(this.#pick([0, 1, 1500]), this.#pick([0, 97, 255]));
      if (prng.chance(0.15)) await kv.delete(this.#key(), { prefix: prng.chance(0.3) });
      else await kv.put(this.#key(), value, { lease: prng.chance(0.2) ? id : 0n });
    }
    const state = await this.state();
    if (prng.chance(0.5)) await lease.revoke(id);
    return state;
  }

  async #interfere(key: Buffer, mayDelete: boolean): Promise<void> {
    const value = `other ${this.#prng.uint32()}`;
    const deletes = mayDelete && this.#prng.chance(0.5);
    await this.#client.kv.put(key, value);
    if (deletes) await this.#client.kv.delete(key);
    this.#written.set(key.toString("latin1"), deletes ? undefined : value);
  }

  /** Without `reported`, the undo was interrupted, and each key may still be as before. */
  async #check(before: State, goal: State, reported?: ReadonlyMap<string, string>): Promise<void> {
    const after = await this.state();
    const { start, end } = this.#selection[1];
    const content = (kv: Kv | undefined): string => JSON.stringify([kv?.value, kv?.lease]);
    for (const key of new Set([before, goal, after].flatMap(({ kvs }) => [...kvs.keys()]))) {
      const [was, wanted, is] = [before, goal, after].map(({ kvs }) => kvs.get(key));
      const name = JSON.stringify(key);
      const reason = reported?.get(key) ?? "";
      const isInside = key >= start && (end === "" || key < end);
      if (this.#written.has(key)) {
        assert.equal(is?.value, this.#written.get(key), `${name} was overwritten`);
        if (isInside && reported) assert.match(reason, /changed/, `${name} is not reported`);
      } else if (!isInside || content(was) === content(wanted)) {
        assert.deepEqual(is, was, `${name} was touched`);
        assert.equal(reason, "", `${name} was touched`);
      } else if (
        wanted?.lease &&
        (await this.#client.lease.timeToLive(BigInt(wanted.lease))).ttl < 0
      ) {
        assert.deepEqual(is, was, `${name} was written without its lease`);
        if (reported) assert.match(reason, /lease/, `${name} is not reported`);
      } else if (was?.lease && was.lease !== wanted?.lease) {
        assert.deepEqual(is, was, `${name} was taken from its lease`);
        if (reported) assert.match(reason, /live lease/, `${name} is not reported`);
      } else if (reported || content(is) !== content(was)) {
        assert.equal(content(is), content(wanted), `${name} is not put back`);
        assert.equal(reason, "", `${name} is not put back`);
      }
    }
    this.#written.clear();
  }

  /** Another client writes just before each transaction, and a request or a response is lost. */
  async undoWithFaults(goal: State): Promise<void> {
    const real = clientStore(this.#client, 60_000);
    const prng = this.#prng;
    const before = await this.state();
    const lost = new EtcdError(GrpcCode.unavailable, "the connection was lost");
    let applied = 0;
    const txn: Store["txn"] = async (expected, writes) => {
      if (writes.length === 0) return real.txn(expected, writes);
      if (prng.chance(0.3))
        await this.#interfere(Buffer.from(this.#pick(writes).key, "latin1"), false);
      if (prng.chance(0.1)) throw lost;
      const outcome = await real.txn(expected, writes);
      if (outcome.succeeded) applied += writes.length;
      if (prng.chance(0.2)) throw lost;
      return outcome;
    };
    const keys = this.#selection[1];
    const stop = new AbortController();
    const reported = new Map<string, string>();
    const past = () => real.scan(keys, goal.revision);
    const plan = await planUndo(
      { store: { ...real, txn }, keys, past, signal: stop.signal },
      () => {},
    );
    for (const { kv, reason } of plan.notes.leftOut) reported.set(kv.key, reason);
    const { written, uncertain, error } = await applyUndo(plan, {
      onStart: () => {},
      onProgress: () => prng.chance(0.1) && stop.abort(lost),
      onSkip: (key, reason) => reported.set(key, reason),
      confirmSplit: () => Promise.resolve(true),
    });
    stop.abort();
    assert.equal(error ?? lost, lost);
    assert.ok(applied === written || applied === written + uncertain, "the result is not true");
    await this.#check(before, goal, error === null ? reported : undefined);
  }

  /** Runs the command, and sometimes the one that it prints to take its writes back. */
  async undo(endpoint: string, goal: State, flags: readonly string[] = []): Promise<void> {
    const before = await this.state();
    let confirmed: State | undefined;
    const answer = async (): Promise<string> => {
      if (confirmed !== undefined) return "y";
      while (this.#prng.chance(0.7)) await this.#interfere(this.#key(), true);
      confirmed = await this.state();
      return "y";
    };
    const args = [
      "undo",
      ...this.#selection[0],
      `--to-revision=${goal.revision}`,
      "--hex",
      ...flags,
    ];
    const { code, text } = await ctl(endpoint, args, { answer });
    const reported = [...text.matchAll(/^! (\S+) (?:skipped|is left out): (.*)/gm)].map(
      ([, hex, reason]) => {
        return [
          Buffer.from(hex!.replaceAll("\\x", ""), "hex").toString("latin1"),
          reason!,
        ] as const;
      },
    );
    assert.equal(code, reported.length > 0 ? 6 : 0, text);
    await this.#check(before, goal, new Map(reported));
    if (confirmed && this.#prng.chance(0.5)) await this.#takeBack(endpoint, text, confirmed);
  }

  /** Afterwards, the keys are as `before`, apart from what another client has written since. */
  async #takeBack(endpoint: string, text: string, before: State): Promise<void> {
    const command = [...text.matchAll(/^ {2}skeinctl (.*)/gm)].at(-1)?.[1];
    const { revision } = await this.state();
    assert.equal(command === undefined, revision === before.revision, text);
    if (command === undefined) return;
    const later = `ab later ${revision}`;
    await this.#client.kv.put(later, "theirs");
    const words = execFileSync("bash", ["-c", `printf '%s\\n' ${command}`], { encoding: "latin1" });
    const outcome = await ctl(endpoint, [...words.split("\n").slice(0, -1), "--yes"]);
    assert.equal(outcome.code, 0, outcome.text);
    assert.equal((await this.#client.kv.delete(later)).deleted, 1, "a later write was taken back");
    const contents = ({ kvs }: State) =>
      Array.from(kvs.values(), ({ key, value, lease }) => ({ key, value, lease }));
    assert.deepEqual(contents(await this.state()), contents(before), command);
  }
}

async function runRounds(target: string, prng: Prng, rounds: number): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const version = /^etcd-([\d.]+)/.exec(target)?.[1];
  const command = version && (oraclePath("etcd", version) ?? assert.fail("run npm run oracles"));
  const program = command ? { label: target, command, prefix: [] } : skeinProgram();
  const server = await startServer(
    program,
    target.startsWith("shards") ? [...FLAGS, "--shards=3"] : FLAGS,
  );
  stack.defer(() => server.stop());
  const client = new Client({ endpoints: server.endpoint, timeoutMs: 60_000 });
  stack.defer(() => client.close());
  await waitFor("a first write", () => client.kv.put("a", "v"));
  const rig = target.endsWith("backup") ? new Rig({ after: (step) => stack.defer(step) }) : null;
  if (rig) rig.keyFile = rig.newKeyFile("key");
  await rig?.start([server.endpoint]);
  for (let at = 0; at < rounds; at++) {
    const round = new Round(client, prng);
    const goal = await round.writeHistory();
    await round.writeHistory();
    if (prng.chance(0.6)) await round.undoWithFaults(goal);
    if (rig) await client.kv.compact((await rig.put(client, "z")).end.revision);
    await round.undo(server.endpoint, goal, rig ? ["--from", rig.location, ...rig.keyFlags] : []);
  }
}

/** `--only PATTERN` selects targets, such as `etcd`, also those that the CI size leaves out. */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const { values } = parseArgs({ args: [...args], options: { only: { type: "string" } } });
  const targets = ["skein", "skein-backup", "etcd-3.7"];
  if (size === "full" || values.only !== undefined)
    targets.push(
      "etcd-3.5",
      "etcd-3.6",
      "etcd-3.7-backup",
      "shards",
      "shards-backup",
      ...Object.keys(FILE_TARGETS),
    );
  const result = { passed: 0, failed: 0 };
  const rounds = size === "full" ? 50 : 12;
  const prng = new Prng(seed);
  for (const target of targets.filter((name) => new RegExp(values.only ?? "").test(name))) {
    try {
      const isFile = target in FILE_TARGETS;
      await (isFile ? compareFiles(target, prng.fork()) : runRounds(target, prng.fork(), rounds));
      result.passed += isFile ? 1 : rounds;
    } catch (error) {
      console.log(`FAILED ${target}\n`, error);
      result.failed++;
    }
  }
  return result;
}
