import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { renderTable } from "../common/table.ts";
import { rootCommand } from "./command/root.ts";
import { ctl } from "./testing/ctl.ts";

/** An endpoint where nothing listens: commands that try to connect have passed their own checks. */
const NOWHERE = ["--endpoints=127.0.0.1:1", "--command-timeout=10ms"];

type UsageCase = [string[], number, string];

async function assertUsage(cases: readonly UsageCase[]): Promise<void> {
  for (const [argv, code, message] of cases) {
    const got = await ctl(argv);
    const err = got.err.replace(/^\{.*"cannot connect".*\n/, "");
    assert.equal(got.code, code, argv.join(" "));
    assert.equal(err, `Error: ${message}\n`, argv.join(" "));
  }
}

test("wrong usage: etcdctl's words and exit codes", async () => {
  const cases: UsageCase[] = [
    [["get"], 128, "get command needs one argument as key and an optional argument as range_end"],
    [
      ["get", "a", "--prefix", "--from-key"],
      128,
      "`--prefix` and `--from-key` cannot be set at the same time, choose one",
    ],
    [
      ["get", "a", "b", "--prefix"],
      128,
      "too many arguments, only accept one argument when `--prefix` or `--from-key` is set",
    ],
    [
      ["get", "a", "--keys-only", "--count-only"],
      128,
      "`--keys-only` and `--count-only` cannot be set at the same time, choose one",
    ],
    [["get", "a", "--order", "up"], 4, "bad sort order up"],
    [["get", "a", "--sort-by", "size"], 4, "bad sort target size"],
    [["get", "a", "--consistency", "x"], 4, 'unknown consistency flag "x"'],
    [["get", "a", "--min-mod-rev=3", "--max-mod-rev=2"], 4, "getMinModRev(=3) > getMaxModRev(=2)"],
    [["get", "a", "-w", "xml"], 4, "unsupported output format"],
    [["put", "a"], 128, "put command needs 1 argument and input from stdin or 2 arguments"],
    [
      ["put", "a", "b", "--ignore-value"],
      128,
      "put command needs only 1 argument when 'ignore-value' is set",
    ],
    [
      ["put", "a", "b", "--lease=zz"],
      128,
      'bad lease ID (strconv.ParseInt: parsing "zz": invalid syntax), expecting ID in Hex',
    ],
    [
      ["put", "a", "b", "--ttl=9", "--lease=1"],
      128,
      "`--ttl` cannot be set together with a lease, choose one",
    ],
    [["put", "a", "b", "--ttl=0"], 128, "`--ttl` must be at least 1 second"],
    [["del"], 128, "del command needs one argument as key and an optional argument as range_end"],
    [["txn", "x"], 128, "txn command does not accept argument"],
    [["txn"], 3, "EOF"],
    [["compaction"], 128, "compaction command needs 1 argument"],
    [["compaction", "x"], 1, 'strconv.ParseInt: parsing "x": invalid syntax'],
    [["alarm", "list", "x"], 128, "alarm list command accepts no arguments"],
    [["member", "list", "--consistency=x"], 4, 'unknown consistency flag "l"'],
    [["get", "a", "--cert="], 128, "empty string is passed to --cert option"],
    [["get", "a", "--cert=x"], 128, "KeyFile and CertFile must both be present[key: , cert: x]"],
    [["get", "a", "--key=x"], 128, "KeyFile and CertFile must both be present[key: x, cert: ]"],
    [["get", "a", "--cert=x", "--key=y"], 128, "open x: no such file or directory"],
    [
      ["get", "a", "--cert=/dev/null", "--key=/dev/null"],
      128,
      "tls: failed to find any PEM data in certificate input: " +
        "/dev/null must contain a PEM certificate",
    ],
    [["lease", "grant"], 128, "lease grant command needs TTL argument"],
    [["lease", "revoke"], 128, "lease revoke command needs 1 argument"],
    [["lease", "grant", "60", ...NOWHERE], 1, "failed to grant lease (context deadline exceeded)"],
    [["get", "a", ...NOWHERE], 1, "context deadline exceeded"],
  ];
  await assertUsage(cases);
});

test("wrong usage of commands that last", async () => {
  await assertUsage([
    [["watch"], 128, "bad number of arguments"],
    [["watch", "--", "program"], 128, "bad number of arguments"],
    [["watch", "a", "--"], 128, "bad number of arguments (found separator --, but no commands)"],
    [["watch", "a", "b", "--prefix"], 128, "`range_end` and `--prefix` are mutually exclusive"],
    [["lock"], 128, "lock takes a lock name argument and an optional command to execute"],
    [["elect", "a"], 128, "no proposal argument but -l not set"],
    [["elect", "a", "b", "-l"], 128, "proposal given but -l is set"],
    [["move-leader"], 128, "move-leader command needs 1 argument"],
    [["member", "add"], 128, "member name not provided"],
    [["member", "add", "m"], 128, "member peer urls not provided"],
    [
      ["member", "add", "m", "http://a:1"],
      128,
      "too many arguments, did you mean --peer-urls=http://a:1",
    ],
    [["member", "remove"], 128, "member ID is not provided"],
    [["member", "update", "5"], 128, "member peer urls not provided"],
    [
      ["member", "add", "m", "--peer-urls=a:1"],
      1,
      "URL scheme must be http, https, unix, or unixs: a:1",
    ],
    [
      ["member", "update", "5", "--peer-urls=http://a:1,http://a"],
      1,
      'URL address does not have the form "host:port": http://a',
    ],
    [["make-mirror"], 128, "make-mirror takes one destination argument"],
    [
      ["make-mirror", "x", "--dest-prefix=a", "--no-dest-prefix"],
      128,
      "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one",
    ],
  ]);
});

test("unknown commands: a hint, exit code 1; groups alone show help", async () => {
  const unknown = await ctl(["gett"]);
  assert.equal(unknown.code, 1);
  assert.match(
    unknown.err,
    /^Error: unknown command "gett" for "skeinctl"\n\nDid you mean this\?\n\tget\n/,
  );
  assert.equal((await ctl(["endpoint"])).code, 0);
  assert.equal((await ctl(["endpoint", "nope"])).code, 0);
  const help = await ctl(["--help"]);
  assert.equal(help.code, 0);
  assert.match(help.out, /^ {2}txn {2,}/m);
  assert.deepEqual(await ctl(["help"]), help);
  assert.deepEqual(await ctl(["help", "member", "add"]), await ctl(["member", "add", "--help"]));
  const noTopic = await ctl(["help", "nope"]);
  assert.equal(noTopic.code, 0);
  assert.match(noTopic.err, /^Unknown help topic \[`nope`\]\nUsage:\n/);
  assert.equal((await ctl(["vers"])).out, "skeinctl version: 9.9.9\nAPI version: 3.7\n");
});

test("every command is listed under the name that its module gives it", async () => {
  for (const command of rootCommand("").children!) {
    assert.equal(((await command.load?.()) ?? command).name, command.name);
  }
});

test("a plaintext get loads neither TLS nor what other commands need", () => {
  const argv = JSON.stringify(["get", "k", ...NOWHERE]);
  const program = `
    import ${JSON.stringify(import.meta.resolve("./program.ts"))};
    import { runCtl } from ${JSON.stringify(import.meta.resolve("./run.ts"))};
    await runCtl(${argv}, { env: {}, err() {}, wallMs: Date.now }, "");
    console.log(process.moduleLoadList.join());`;
  const loadedBy = (code: string): string =>
    String(execFileSync(process.execPath, ["--input-type=module", "-e", code]));
  const heavy = /NativeModule (tls|child_process|readline|https?),/g;
  const loaded = loadedBy(program);
  assert.match(loaded, /NativeModule net,/);
  // An empty program loads none of them either, unless NODE_OPTIONS preloads a module that does.
  const preloaded = loadedBy("console.log(process.moduleLoadList.join())");
  assert.deepEqual(loaded.match(heavy), preloaded.match(heavy));
});

test("commands that etcdctl lacks do not take its abbreviations", async () => {
  assert.match((await ctl(["snapshot", "s"])).err, /snapshot save expects/);
  assert.match((await ctl(["snapshot", "st"])).err, /snapshot status requires/);
  assert.match((await ctl(["role", "a"])).err, /role add command requires/);
  assert.match((await ctl(["role", "d"])).err, /role delete command requires/);
});

test("a flag that npm has taken is an error", async () => {
  const env = { npm_lifecycle_event: "skeinctl", npm_config_prefix: "/usr" };
  assert.match((await ctl(["get"], "", env)).err, /needs one argument/);
  const { code, err } = await ctl(["get"], "", { ...env, npm_config_keys_only: "true" });
  assert.equal(code, 128);
  assert.match(err, /did not pass on --keys-only.*npm run skeinctl -- /);
  const otherScript = { npm_lifecycle_event: "deploy", npm_config_keys_only: "true" };
  assert.match((await ctl(["get"], "", otherScript)).err, /needs one argument/);
});

test("a flag that npm has taken is named before its value counts as an argument", async () => {
  const env = { npm_lifecycle_event: "skeinctl", npm_config_limit: "true" };
  assert.match((await ctl(["doctor", "5"], "", env)).err, /did not pass on --limit/);
});

test("npm's own setting yes changes nothing, with either value", async () => {
  const expected = await ctl(["undo"]);
  for (const value of ["", "true"]) {
    const env = { npm_lifecycle_event: "skeinctl", npm_config_yes: value };
    assert.deepEqual(await ctl(["undo"], "", env), expected);
  }
});

test("transactions: errors of their language", async () => {
  const cases: [string, number, string][] = [
    ["nonsense\n", 3, "malformed comparison: nonsense"],
    ['foo("a") = "1"\n', 3, 'malformed comparison: foo("a") = "1" (unknown target foo)'],
    ['mod("a") = 1\n', 3, 'malformed comparison: mod("a") = 1; got mod("a") = ""'],
    ['mod("a")="1"\n', 3, 'malformed comparison: mod("a")="1"; got mod("a")  ""'],
    ['mod("a") = "x"\n', 3, 'invalid txn compare request: mod("a") = "x"'],
    ['mod("a") >= "1"\n', 2, "Unknown result op"],
    ['lease("a") = "1"\n', 2, "bad compare value"],
    ["\nget\n", 3, "invalid txn compare request: get"],
    ["\nget a --nope\n", 3, "invalid txn request: get a --nope"],
    ["\nfrob a b\n", 3, "invalid txn request: frob a b"],
    ["\nget a --order up\n", 4, "bad sort order up"],
    ["\nput a\n", 128, "put command needs 1 argument and input from stdin or 2 arguments"],
    ['mod("a") = "1"\n', 3, "EOF"],
  ];
  for (const [stdin, code, message] of cases) {
    const got = await ctl(["txn"], stdin);
    assert.equal(got.code, code, stdin);
    assert.equal(got.err, `Error: ${message}\n`, stdin);
  }
});

test("tables: light box, header centred, cells to the right", () => {
  const table = renderTable({
    header: ["ID", "NAME"],
    rows: [
      ["8e9e", "m1"],
      ["1", "longer"],
    ],
  });
  assert.equal(
    table,
    [
      "┌──────┬────────┐",
      "│  ID  │  NAME  │",
      "├──────┼────────┤",
      "│ 8e9e │     m1 │",
      "│    1 │ longer │",
      "└──────┴────────┘",
      "",
    ].join("\n"),
  );
});
