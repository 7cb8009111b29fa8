import assert from "node:assert/strict";
import { test } from "node:test";
import { Client } from "../../client/index.ts";
import { readOptions } from "../cluster/options.ts";
import { applyEnvironment } from "../ctl/command/environment.ts";
import { GLOBAL_FLAGS } from "../ctl/command/global-flags.ts";
import { rootCommand as ctlRoot } from "../ctl/command/root.ts";
import type { Io } from "../ctl/io.ts";
import { runV2 } from "../ctl/v2/run.ts";
import { applyVariables, CLIENT_FLAGS } from "../programs/client-flags.ts";
import { completeFlags, CONFD_FLAGS, rewriteArgs } from "../programs/confd-flags.ts";
import { FLAGS } from "../server/flag-table/flag-table.ts";
import { interpret, type Surroundings } from "../server/flags/interpret.ts";
import { SUBCOMMANDS } from "../server/subcommands.ts";
import { rootCommand as utlRoot } from "../utl/command/root.ts";
import { commandNameOf, type CommandNode, execute, loadAll } from "./command-tree.ts";
import { FlagSet, type FlagSpec } from "./flags.ts";

type Command = CommandNode<never>;

/** The same tree, whose commands check only what all commands do, and then do nothing. */
function inert({ name, flags = [], sharedFlags = [], children }: Command): Command {
  const rest = children ? { children: children.map(inert) } : { run: async () => 0 };
  return { name, summary: "", flags, sharedFlags, ...rest };
}

const programs = await Promise.all(SUBCOMMANDS.map(async (each) => (await each.load()).COMMAND));
const REAL_ROOTS: readonly Command[] = [
  await loadAll(ctlRoot("0")),
  await loadAll(utlRoot("0")),
  await loadAll({ name: "skein", summary: "", children: programs }),
];
const ROOTS = REAL_ROOTS.map(inert);

/** Every command that runs, with the flags that it accepts. */
function commandsOf(command: Command, above = "", shared: readonly FlagSpec[] = []) {
  const words = above + command.name;
  const inherited = [...shared, ...(command.sharedFlags ?? [])];
  const found = [
    { words, args: command.args ?? "", specs: [...inherited, ...(command.flags ?? [])] },
  ];
  if (command.run === undefined) found.pop();
  for (const child of command.children ?? [])
    found.push(...commandsOf(child, `${words} `, inherited));
  return found;
}
const COMMANDS = REAL_ROOTS.flatMap((root) => commandsOf(root));

async function isRefused(words: string, ...args: string[]): Promise<boolean> {
  const [program, ...path] = words.split(" ");
  let error = "";
  await execute(
    ROOTS.find(({ name }) => name === program)!,
    [...path, ...args],
    {
      out: () => {},
      isReadByPerson: true,
      usageError: (line) => (error = line),
      invocation: () => undefined as never,
    },
  );
  return error.includes(" is empty. ");
}

/** Judges by the help text, and so does not depend on the parser's list. */
const NAMES_A_PLACE =
  /\b(address|director|file|endpoint|URL|certificate|command|backup|namespace|standby|domain)/iu;
/** Such flags that may be empty all the same. */
const EXCEPTIONS = [
  // As in etcd 3.7.4.
  /^skein(ctl|utl) snapshot restore --(data-dir|wal-dir)$/u,
  /^(skeinctl|skein gateway|skein grpc-proxy) .*--(endpoints|discovery-srv(-name)?)$/u,
  /^skein gateway start --trusted-ca-file$/u,
  /^skein grpc-proxy start --(cert|key|cacert|(cert|key|trusted-ca|client-crl)-file)$/u,
  /^skein grpc-proxy start --(data-dir|metrics-addr|advertise-client-url)$/u,
  // The command refuses them, with etcdctl's text.
  /^skeinctl .* --(cert|key|cacert)$/u,
  // No endpoints are no default, and an empty address turns DNS off.
  /^skein (confd --endpoints|consul --dns-addr)$/u,
];

test("no flag of any command takes an empty address, file, key or target", async () => {
  const accepted: string[] = [];
  for (const { words, specs } of COMMANDS) {
    for (const { name, type, usage } of specs.filter((spec) => spec.type.startsWith("string"))) {
      const flag = `${words} --${name}`;
      if (type === "strings") {
        for (const list of ["a,", ",a", "a,,b", "a, "])
          assert.ok(await isRefused(words, `--${name}=${list}`), `${flag}=${list}`);
      }
      if (!NAMES_A_PLACE.test(usage) || EXCEPTIONS.some((each) => each.test(flag))) continue;
      if (!(await isRefused(words, `--${name}`, ""))) accepted.push(flag);
    }
  }
  assert.deepEqual(accepted, []);
});

test("no command takes an empty argument for an address, a file or a member", async () => {
  // These commands ask the cluster for its members first. `names.test.ts` has the empty name.
  const targets = COMMANDS.filter(
    ({ words, args }) =>
      /file|dir|destination|URL|standby|or id/iu.test(args) &&
      !/^skeinctl (member (remove|update|promote)|move-leader)$/u.test(words),
  );
  assert.ok(targets.some(({ words }) => words === "skeinctl make-mirror"));
  for (const { words } of targets) assert.ok(await isRefused(words, ""), words);
});

test("no group takes an empty word for one of its commands", async () => {
  const groups = new Set(COMMANDS.map(({ words }) => words.replace(/ \S+$/u, "")));
  for (const words of groups) assert.ok(await isRefused(words, "", "file"), words);
});

test("a command's flag with a value may precede the command, as in cobra", async () => {
  for (const { words, specs } of COMMANDS) {
    const [program, ...path] = words.split(" ");
    const root = ROOTS.find(({ name }) => name === program)!;
    for (const { name } of specs.filter(({ type }) => type !== "bool"))
      assert.equal(await commandNameOf(root, [`--${name}`, "1", ...path]), words, name);
  }
});

test("empty keys and values, and what etcd's programs accept, still pass", async () => {
  const lines = [
    ["skeinctl put", "k", ""],
    ["skeinctl get", "", "--user=", "--password=", "--discovery-srv="],
    ["skeinctl lock", "name", "--", "echo", ""],
    ["skeinctl make-mirror", "host:1", "--prefix=", "--dest-prefix="],
    ["skeinutl snapshot restore", "file", "--wal-dir="],
    ["skein grpc-proxy start", "--cacert=", "--namespace=", "--metrics-addr="],
    ["skein gateway start", "--endpoints=", "--discovery-srv=example.com"],
  ];
  for (const [words, ...args] of lines)
    assert.equal(await isRefused(words!, ...args), false, words);
});

test("a flag that no list names refuses the empty value", () => {
  const flags = new FlagSet([{ name: "new", short: "n", type: "string", fallback: "", usage: "" }]);
  for (const args of [["--new="], ["--new", ""], ["-n", ""]])
    assert.throws(() => flags.parse(args), /--new is empty/u);
  assert.throws(() => readOptions(["--data-dir="]), /--data-dir is empty/u);
});

test("an empty endpoint in a variable, an alias or an array is not localhost", async () => {
  const env = { ETCDCTL_ENDPOINTS: "remote:2379," };
  const io = { env } as unknown as Io;
  assert.throws(
    () => applyEnvironment(new FlagSet(GLOBAL_FLAGS), io),
    /ETCDCTL_ENDPOINTS.* empty/u,
  );
  assert.throws(() => applyVariables(new FlagSet(CLIENT_FLAGS), env), /ETCDCTL_ENDPOINTS.* empty/u);
  const v2 = runV2(["--endpoints=remote:2379,", "set", "k", "v"], { ...io, env: {} }, "0");
  await assert.rejects(v2, /--endpoints is empty/u);
  for (const nodes of [[""], ["remote:2379", ""]]) {
    const flags = new FlagSet(CONFD_FLAGS);
    await assert.rejects(async () => {
      flags.parse(rewriteArgs(nodes.flatMap((node) => ["-node", node])));
      await completeFlags(flags);
    }, /is empty/u);
  }
  for (const endpoint of ["", " ", "http://", "https:///"])
    assert.throws(() => new Client({ endpoints: ["remote:2379", endpoint] }), RangeError);
});

test("the server refuses an empty file, key or address in the flags that etcd lacks", () => {
  const own = FLAGS.filter(
    ({ name, section }) =>
      /^(encryption-key-|audit-log$)/u.test(name) ||
      (section === "Federation" && /file|urls|-of$/u.test(name)),
  );
  assert.ok(own.length > 10);
  const around = { env: {}, readFile: () => 'encryption-key-file: ""' } as unknown as Surroundings;
  const outcome = (flag: string): string => JSON.stringify(interpret([flag], around));
  for (const { name } of own) assert.ok(outcome(`--${name}=`).includes(`--${name} is empty`), name);
  const inPod = interpret([], { ...around, env: { ETCD_ENCRYPTION_KEY_FILE: "" } });
  assert.match(JSON.stringify(inPod), /ETCD_ENCRYPTION_KEY_FILE is empty/u);
  assert.match(outcome("--config-file=etcd.yaml"), /--encryption-key-file is empty/u);
});
