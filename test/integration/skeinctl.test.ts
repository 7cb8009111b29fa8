import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { test, type TestContext } from "node:test";
import type { Io, ProgramEnd } from "../../src/cli/ctl/io.ts";
import { runCtl } from "../../src/cli/ctl/run.ts";
import { Client } from "../../src/client/index.ts";
import { httpUrl, memberConfig } from "../../src/replica/config.ts";
import { runMember } from "../../src/embed/run-member.ts";

const DONE: Promise<ProgramEnd> = Promise.resolve({ exitCode: 0, error: "" });

/** A running command of skeinctl whose output can be waited for. */
class Run {
  out = "";
  err = "";
  readonly ended: Promise<number>;
  /** The programs that it has started, each with the variables added to its environment. */
  readonly programs: string[] = [];
  readonly #interruption = new AbortController();
  readonly #lines: string[] = [];
  #onChange = (): void => {};

  constructor(endpoint: string, args: readonly string[], programEnd = () => DONE) {
    const io = {
      out: (text: string) => this.#note(() => (this.out += text)),
      err: (text: string) => this.#note(() => (this.err += text)),
      readLine: async () => {
        await this.#until(() => this.#lines.length > 0);
        return this.#lines.shift()!;
      },
      env: {},
      sleep: (delayMs: number) =>
        new Promise((resolve) => void setTimeout(resolve, delayMs).unref()),
      nowMs: () => performance.now(),
      wallMs: () => 0,
      runProgram: (words: readonly string[], env: Readonly<Record<string, string>>) => {
        const settings = Object.entries(env).map(([name, value]) => `${name}=${value}`);
        this.#note(() => this.programs.push([...words, ...settings].join(" ")));
        return programEnd();
      },
      interruption: () => this.#interruption.signal,
    } as unknown as Io;
    this.ended = runCtl([`--endpoints=${endpoint}`, ...args], io, "9.9.9");
  }

  /** Waits until the output contains all of `parts`. */
  shows(...parts: readonly string[]): Promise<void> {
    return this.#until(() => parts.every((part) => (this.out + this.err).includes(part)));
  }

  /** Waits until `count` programs were started. */
  hasRun(count: number): Promise<void> {
    return this.#until(() => this.programs.length >= count);
  }

  type(line: string): void {
    this.#note(() => this.#lines.push(line));
  }

  interrupt(): void {
    this.#interruption.abort();
  }

  #note(change: () => void): void {
    change();
    this.#onChange();
  }

  #until(isSo: () => boolean): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    const before = this.#onChange;
    this.#onChange = () => {
      before();
      if (isSo()) resolve();
    };
    if (isSo()) resolve();
    return promise;
  }
}

/** Starts a member. Returns its endpoint, a client, and a function that runs skeinctl. */
async function stage(t: TestContext) {
  const dataDir = mkdtempSync(path.join(os.tmpdir(), "skein-ctl-"));
  t.after(() => rmSync(dataDir, { recursive: true, force: true }));
  const listenClientUrls = [httpUrl("127.0.0.1", 0)];
  const member = await runMember(memberConfig({ dataDir, listenClientUrls, listenPeerUrls: [] }));
  t.after(() => member.close());
  const endpoint = member.clientUrls[0]!;
  const client = new Client({ endpoints: [endpoint] });
  t.after(() => client.close());
  const ctl = (...args: readonly string[]): Run => new Run(endpoint, args);
  return { endpoint, client, ctl };
}

test("watch: history, what happens now, a program for each event", async (t) => {
  const { endpoint, client } = await stage(t);
  await client.kv.put("a", "1");
  // A watch only ends when its program fails.
  const programEnd = Promise.withResolvers<ProgramEnd>();
  const words = ["watch", "a", "--rev=1", "--prev-kv", "--", "note", "it"];
  const run = new Run(endpoint, words, () => (run.programs.length < 3 ? DONE : programEnd.promise));
  await run.hasRun(1);
  await client.kv.put("a", 'q"2');
  await client.kv.delete("a");
  await run.hasRun(3);
  programEnd.resolve({ exitCode: 7, error: "exit status 7" });
  assert.equal(await run.ended, 1);
  assert.equal(run.err, 'command ["note" "it"] error (exit status 7)\n');
  assert.equal(run.out, 'PUT\na\n1\nPUT\na\n1\na\nq"2\nDELETE\na\nq"2\na\n\n');
  const names = ["REVISION", "EVENT_TYPE", "KEY", "VALUE"];
  const noted = (...values: readonly string[]): string =>
    `note it ${values.map((value, at) => `ETCD_WATCH_${names[at]}=${value}`).join(" ")}`;
  assert.deepEqual(run.programs, [
    noted("2", '"PUT"', '"a"', '"1"'),
    noted("3", '"PUT"', '"a"', '"q\\"2"'),
    noted("4", '"DELETE"', '"a"', '""'),
  ]);
});

test("watch -i: several watches, reports, and what a wrong line does", async (t) => {
  const { client, ctl } = await stage(t);
  await client.kv.put("a", "1");
  const run = ctl("watch", "-i");
  run.type("watch a --rev 2\n");
  await run.shows("PUT\na\n1\n");
  run.type("watch b --prefix\n");
  run.type("progress\n");
  await run.shows("progress notify: 2\nprogress notify: 2\n");
  await client.kv.put("bc", "3");
  await run.shows("PUT\nbc\n3\n");
  run.type("wach\n");
  run.type("watch a b --prefix\n");
  await run.shows("Invalid command wach (only support watch)\n", "are mutually exclusive)\n");
  run.type("watch -- program\n");
  await run.shows("Invalid command watch -- program (bad number of arguments)\n");
  run.type("watch a --nope\n");
  assert.equal(await run.ended, 128);
  assert.match(run.err, /Error: unknown flag: --nope\n$/);
});

test("a name and a password do no harm where nobody has to log in", async (t) => {
  const { endpoint, ctl } = await stage(t);
  const auth = { username: "root", password: "secret" };
  const client = new Client({ endpoints: [endpoint], auth });
  t.after(() => client.close());
  await client.kv.put("a", "1");
  const run = ctl("get", "a", "--user=root:secret");
  assert.equal(await run.ended, 0);
  assert.equal(run.out, "a\n1\n");
  assert.equal(run.err, "");
});

test("watch ends when history is gone", async (t) => {
  const { client, ctl } = await stage(t);
  for (const value of ["1", "2", "3"]) await client.kv.put("a", value);
  await client.kv.compact(3);
  const late = ctl("watch", "a", "--rev=2");
  assert.equal(await late.ended, 5);
  const reason = "etcdserver: mvcc: required revision has been compacted";
  const text = `watch was canceled (${reason})\nError: watch is canceled by the server\n`;
  assert.equal(late.err, text);
});

test("lock: one holds it, the next one waits, nothing is left behind", async (t) => {
  const { endpoint, client, ctl } = await stage(t);
  const first = ctl("lock", "m");
  await first.shows("m/");
  const end = Promise.withResolvers<ProgramEnd>();
  const second = new Run(endpoint, ["lock", "m", "work"], () => end.promise);
  const third = ctl("lock", "m");
  while ((await client.kv.getAll("m/")).length < 3);
  assert.equal(second.programs.length + third.out.length, 0);
  third.interrupt();
  assert.equal(await third.ended, 1);
  assert.equal(third.err, "Error: context canceled\n");
  first.interrupt();
  assert.equal(await first.ended, 0);
  await second.hasRun(1);
  const variables = /^work ETCD_LOCK_KEY=(\S+) ETCD_LOCK_REV=\d+ ETCD_LOCK_CREATE_REV=(\d+)$/;
  const [, key, token] = variables.exec(second.programs[0]!)!;
  const held = (await client.kv.get(key!))!;
  assert.equal(held.createRevision, Number(token), "the token fences after a wait");
  // The default of 10 s, five until SIGKILL, and one to spare.
  assert.equal((await client.lease.timeToLive(held.lease)).grantedTtl, 16);
  // The program receives the interruption, too, but goes on working.
  second.interrupt();
  assert.equal((await client.kv.getAll("m/")).length, 1);
  end.resolve({ exitCode: 7, error: "exit status 7" });
  assert.equal(await second.ended, 7);
  assert.equal(second.err, "Error: exit status 7\n");
  assert.deepEqual(await client.kv.getAll(""), []);
  assert.deepEqual((await client.lease.list()).leases, []);
});

test("lock says so when its session is lost", async (t) => {
  const { client, ctl } = await stage(t);
  const run = ctl("lock", "m", "--ttl=6");
  await run.shows("m/");
  for (const { lease } of await client.kv.getAll("m/")) await client.lease.revoke(lease);
  assert.equal(await run.ended, 1);
  assert.match(run.err, /Error: session expired\n$/);
});

test("elect: observers see each leader", async (t) => {
  const { client, ctl } = await stage(t);
  const first = ctl("elect", "e", "one");
  await first.shows("e/", "\none\n");
  const listener = ctl("elect", "-l", "e");
  await listener.shows(first.out);
  const second = ctl("elect", "e", "two");
  while ((await client.kv.getAll("e/")).length < 2);
  assert.equal(second.out, "");
  first.interrupt();
  assert.equal(await first.ended, 0);
  await second.shows("e/", "\ntwo\n");
  await listener.shows(second.out);
  second.interrupt();
  listener.interrupt();
  assert.deepEqual(await Promise.all([second.ended, listener.ended]), [0, 0]);
  assert.equal(listener.out, first.out + second.out);
  assert.deepEqual((await client.lease.list()).leases, []);
});
