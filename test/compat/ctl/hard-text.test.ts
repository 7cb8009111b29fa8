// skeinctl on Skein treats hard text as etcdctl does on etcd, or refuses it. It never changes it.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { latin1Text, utf8 } from "../../../src/base/testing/bytes.ts";
import {
  around,
  BROKEN_WORDS,
  HARD_TEXT,
  HARD_WORDS,
  HIGH_TEXT,
  isValidText,
} from "../../../src/base/testing/hard-text.ts";
import { needs } from "../../../src/base/testing/needs.ts";
import { ctl } from "../../../src/cli/ctl/testing/ctl.ts";
import { needOracle } from "../oracles/oracles.ts";
import { runRaw, shellLine, startRaw } from "../raw-bytes.ts";
import { type ServerProgram, skeinProgram, startServer } from "./servers.ts";
import { skeinctl } from "./suite.ts";

const OPTIONS = { ...needs("/proc", "Linux's tools"), timeout: 600_000 };
const PATIENT = ["--dial-timeout=120s", "--command-timeout=120s"];
const GBK = BROKEN_WORDS[0];
const bytesOf = (text: string): string => latin1Text(utf8(text));

type Run = (args: readonly string[], stdin?: string) => ReturnType<typeof runRaw>;

/** The ways to run the two tools, each with its own server. */
interface Tools {
  readonly etcdctl: readonly string[];
  readonly skeinctl: readonly string[];
  /** Runs skeinctl in this process, which is faster. */
  readonly here: Run;
  /** Asserts that both tools end alike and print the same. Returns the output. */
  readonly same: (args: readonly string[], stdin?: string) => Promise<string>;
}

async function serve(t: TestContext, program: ServerProgram): Promise<string[]> {
  const flags = ["--unsafe-no-fsync", "--bcrypt-cost=4", "--max-txn-ops=1000"];
  const server = await startServer(program, flags);
  t.after(() => server.kill());
  return [`--endpoints=${server.endpoint}`, ...PATIENT];
}

async function startTools(t: TestContext): Promise<Tools | null> {
  const command = needOracle(t, "etcd", "3.7");
  const tool = command && needOracle(t, "etcdctl", "3.7");
  if (!command || !tool) return null;
  const [theirs, ours] = await Promise.all([
    serve(t, { label: "etcd", command, prefix: [] }),
    serve(t, skeinProgram()),
  ]);
  const etcdctl = [bytesOf(tool), ...theirs];
  const here: Run = (args, stdin) => ctl([...ours, ...args], stdin);
  return {
    etcdctl,
    skeinctl: [...[skeinctl().command, ...skeinctl().prefix].map(bytesOf), ...ours],
    here,
    async same(args, stdin) {
      const [wanted, got] = await Promise.all([
        runRaw([...etcdctl, ...args], stdin),
        here(args, stdin),
      ]);
      const story = JSON.stringify([args, stdin?.slice(0, 200), wanted.err, got.err]);
      assert.equal(got.code, wanted.code, story);
      assert.deepEqual(got.out.split("\n"), wanted.out.split("\n"), story);
      return got.out;
    },
  };
}

/** A transaction with these requests. */
function txn(requests: readonly string[], compares: readonly string[] = []): string {
  return [...compares, "", ...requests, "", "", ""].join("\n");
}

async function transactions({ same, here }: Tools): Promise<void> {
  const takeAll = () => same(["del", "", "--prefix", "--prev-kv", "--hex"]);
  // etcdctl replaces invalid bytes inside double quotes.
  for (const [quote, list] of [
    ["", HIGH_TEXT],
    ["'", HARD_TEXT.filter((bytes) => !"'\n".includes(bytes) && bytes !== "-")],
    ['"', HARD_TEXT.filter((bytes) => !'"\\\n-'.includes(bytes) && isValidText(bytes))],
  ] as const) {
    const words = list.map((bytes) => quote + around(bytes) + quote);
    assert.match(await same(["txn"], txn(words.map((word) => `put ${word} ${word}`))), /^SUCC/);
    await same(["txn"], txn(words.map((word) => `get ${word}`)));
    const compares = quote === '"' ? words.map((word) => `value(${word}) = ${word}`) : [];
    const deletes = words.filter((_, at) => at % 2 === 0).map((word) => `del ${word}`);
    assert.match(await same(["txn"], txn(deletes, compares)), /^SUCCESS/);
    await takeAll();
  }
  // Each of these can change the syntax of its line, so it gets a transaction of its own.
  for (const bytes of ["\0", ..."\t\v\f\r \x1c\"'\\`".split(""), ...HARD_WORDS]) {
    const put = txn([`put k a${bytes}b${bytes}`, "get k"]);
    // etcdctl drops the word after a separator.
    if (!"\t\f\r ".includes(bytes)) await same(["txn"], put);
    else assert.match((await here(["txn"], put)).err, /too many arguments/);
    await same(["txn"], txn(["get k"], [`${bytes}mod("k")${bytes}>${bytes}"0"${bytes}`]));
  }
  await takeAll();
  await here(["txn"], txn([`put k "${GBK}"`]));
  assert.equal((await here(["get", "k"])).out, `k\n${GBK}\n`);
}

async function oneKeyIsDeleted({ same }: Tools): Promise<void> {
  const keys = ["张三", "张伟", "李四", "王五", "赵六"].map((name) => bytesOf(`user/${name}`));
  await same(["txn"], txn(keys.map((key) => `put ${key} ${bytesOf("你好")}`)));
  assert.equal(await same(["txn"], txn([`del ${keys[0]}`])), "SUCCESS\n\n1\n");
  const values = await same(["get", "user/", "--prefix", "--print-value-only"]);
  assert.equal(values, bytesOf("你好\n").repeat(4));
}

async function watches(t: TestContext, tools: Tools): Promise<void> {
  const keys = HIGH_TEXT.map((bytes) => `w${around(bytes)}z`);
  await tools.same(["txn"], txn(keys.map((key) => `put ${key} v`)));
  for (const tool of [tools.etcdctl, tools.skeinctl]) {
    // In other formats, etcdctl mixes the lines of several watches.
    const watch = startRaw([...tool, "watch", "-i", "--write-out=json"]);
    t.after(() => watch.kill());
    watch.write(keys.map((key) => `watch ${key} --rev=1\n`).join(""));
    // A key that is split becomes a range, which gives other events or an error.
    await watch.until((out) => out.split("\n").length > keys.length);
    const seen = (await watch.end()).out.matchAll(/"key":"([^"]*)"/g);
    assert.deepEqual(Array.from(seen, ([, key]) => atob(key)).sort(), keys.toSorted());
  }
}

async function argumentsAndVariables(t: TestContext, tools: Tools): Promise<void> {
  const all = HARD_TEXT.join("x").replace("\0", "");
  for (const tool of [tools.etcdctl, tools.skeinctl]) {
    await runRaw([...tool, "put", all, all]);
    const watch = startRaw(["env", `ETCDCTL_WATCH_KEY=${all}`, ...tool, "watch", "--rev=1"]);
    t.after(() => watch.kill());
    assert.equal((await runRaw([...tool, "get", all])).out, `${all}\n${all}\n`);
    await watch.until((out) => out === `PUT\n${all}\n${all}\n`);
    watch.kill();
  }
  for (const format of ["simple", "fields"]) {
    const get = async (tool: readonly string[]): Promise<string> =>
      (await runRaw([...tool, "get", all, "-w", format])).out.replace(/^"(?!Key|Value).*/gm, "");
    assert.equal(await get(tools.skeinctl), await get(tools.etcdctl));
  }
}

async function namesAndPasswords({ same, here, skeinctl: tool }: Tools): Promise<void> {
  const valid = HIGH_TEXT.filter(isValidText).join("");
  await same(["user", "add", "root:root"]);
  await same(["role", "add", valid]);
  for (const name of HARD_WORDS.map(around)) await same(["user", "add", `${name}:${name}`]);
  await same(["user", "add", "--interactive=false", "word"], bytesOf("你\ufeff好\n"));
  await same(["user", "add", bytesOf(`replaced:${"\ufffd".repeat(4)}`)]);
  await same(["user", "add", bytesOf(`${"\ufffd".repeat(4)}:pw`)]);
  await same(["user", "grant-role", "word", valid]);
  for (const bytes of HIGH_TEXT.filter((each) => !isValidText(each))) {
    for (const line of [`user add u:${bytes}`, `user delete ${bytes}`, `role add ${bytes}`]) {
      const { code, err } = await here(line.split(" "));
      assert.equal(code, 1, line);
      assert.match(err, /^Error: the (name|password) is not valid UTF-8.*'skeinctl user /, line);
    }
  }
  for (const [line, stdin] of [
    [`user add u:${GBK}`, ""],
    [`user add u --new-user-password=${GBK}`, ""],
    ["user add u", `${GBK}\n${GBK}\n`],
    ["user passwd word --interactive=false", `${GBK}\n`],
  ]) {
    assert.match((await runRaw([...tool, ...line.split(" ")], stdin)).err, /not valid UTF-8/, line);
  }
  await same(["user", "list"]);
  await same(["role", "list"]);
  await same(["auth", "enable"]);
  const logIn = (name: string, password: string): Promise<string> =>
    same([`--user=${name}`, `--password=${password}`, "user", "get", name]);
  for (const name of HARD_WORDS.map(around)) assert.match(await logIn(name, name), /^User: /);
  assert.match(await logIn("word", bytesOf("你\ufeff好")), /^User: /);
  for (const [password, expected] of [
    [bytesOf("\ufffd".repeat(4)), /^User: replaced/],
    [GBK, /^Error: the password is not valid UTF-8.*user passwd/],
  ] as const) {
    for (const start of [
      [...tool, `--user=replaced:${password}`],
      ["env", `ETCDCTL_USER=replaced:${password}`, ...tool],
    ]) {
      const { out, err } = await runRaw([...start, "user", "get", "replaced"]);
      assert.match(out + err, expected);
    }
  }
}

/** Needs the users of `namesAndPasswords`. */
async function typedPasswords(t: TestContext, { skeinctl: tool }: Tools): Promise<void> {
  const separator = around(bytesOf("\u2028"));
  for (const [name, keys, expected] of [
    [separator, `${separator}\r`, /User: /],
    ["replaced", bytesOf(`wrong\x15${"\ufffd".repeat(4)}你\x7f\r`), /User: /],
    ["replaced", `${GBK}\r`, /the password is not valid UTF-8/],
    ["replaced", "abc\x03", /^Password: \r\n$/],
  ] as const) {
    const line = `exec ${shellLine([...tool, `--user=${name}`, "user", "get", name])}`;
    const terminal = startRaw(["env", "SHELL=/bin/sh", "script", "-qec", line, "/dev/null"]);
    t.after(() => terminal.kill());
    await terminal.until((out) => out.includes("Password: "));
    terminal.write(keys);
    await terminal.until((out) => out.includes("\n"));
    const { out } = await terminal.end();
    assert.match(out, /^Password: \r\n/, "nothing that was typed is shown");
    assert.match(out, expected);
  }
}

test("hard text in skeinctl and in etcdctl", OPTIONS, async (t) => {
  const tools = await startTools(t);
  if (tools === null) return;
  // UTF-8 text can contain the byte A0, which is a space in Latin-1 and would split the key into a
  // range.
  await t.test("txn deletes one Chinese key, and stores whole values", () =>
    oneKeyIsDeleted(tools),
  );
  await t.test("txn, in each kind of quotes", () => transactions(tools));
  await t.test("watch -i", { timeout: 120_000 }, (t) => watches(t, tools));
  await t.test("arguments and variables", { timeout: 120_000 }, (t) =>
    argumentsAndVariables(t, tools),
  );
  await t.test("names and passwords", () => namesAndPasswords(tools));
  await t.test("passwords that are typed on a terminal", (t) => typedPasswords(t, tools));
});
