// A command changes nothing but its target. One that is refused changes nothing at all, and one
// that fails removes only what it has created.
import assert from "node:assert/strict";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { after, before, test } from "node:test";
import { type CommandNode, loadAll } from "../../../src/cli/common/command-tree.ts";
import { rootCommand as ctlRoot } from "../../../src/cli/ctl/command/root.ts";
import { SUBCOMMANDS } from "../../../src/cli/server/subcommands.ts";
import { rootCommand as utlRoot } from "../../../src/cli/utl/command/root.ts";
import { realWorld } from "../../../src/cli/utl/program.ts";
import { runUtl } from "../../../src/cli/utl/run.ts";
import { testMember } from "../../../src/embed/testing.ts";
import { lockFile } from "../../../src/offline/open-database.ts";
import { dataDirOf } from "../../../src/offline/check.ts";
import { runHere } from "../../compat/ctl/in-process.ts";
import type { Step } from "../../compat/ctl/step.ts";
import { Rig } from "../backup/rig.ts";
import { cleanEnv, Program, ROOT } from "../program.ts";
import { atSync } from "./at-sync.ts";
import { OTHERS, SERVICES, type Tool, TOOLS } from "./commands.ts";
import { fillTemplate, Sandbox, TARGETS } from "./sandbox.ts";

const MAINS: Readonly<Record<string, string>> = {
  skein: "scripts/start.cjs",
  skeinctl: "src/cli/ctl/main.ts",
  skeinutl: "src/cli/utl/main.ts",
  cluster: "src/cli/cluster/main.ts",
};

const top = fs.realpathSync(fs.mkdtempSync(`${tmpdir()}/skein-test-`));
const template = `${top}/template`;
const member = await testMember();
after(async () => {
  await member[Symbol.asyncDispose]();
  fs.rmSync(top, { recursive: true });
});

before(async () => {
  await fillTemplate(template);
  const rig = new Rig({ after });
  await rig.start(member.endpoints);
  await rig.put(member.client, "k");
  await rig.stop();
  const copy = (from: string, to: string) =>
    fs.cpSync(from, `${template}/${to}`, { recursive: true });
  copy(rig.location, "backups");
  copy(rig.location, "no-catalog");
  for (const name of fs.readdirSync(rig.location).filter((each) => each.startsWith("catalog")))
    fs.writeFileSync(`${template}/no-catalog/${name}`, "damaged");
  copy(`${template}/stopped`, "encrypted");
  const encrypt = "skeinutl encrypt --encryption-key-file ./key --data-dir @";
  assert.equal((await run(encrypt, template, "encrypted")).code, 0);
  assert.equal((await run("skeinctl snapshot save @", template, "snap.db")).code, 0);
});

function wordsOf(line: string, dir: string, target: string): string[] {
  const words = line.split(" ").map((word) => word.replace("@", `./${target}`));
  if (/^skein(ctl)? /u.test(line)) words.push(`--endpoints=${member.endpoints[0]}`);
  return words.map((word) => word.replace(/^\.(?=\/)/u, dir));
}

/** Runs a tool in this process. */
async function run(line: string, dir: string, target: string) {
  const [program, ...args] = wordsOf(line, dir, target);
  if (program === "skeinctl") {
    const { exitCode, stderr } = await runHere({ stdin: "" } as Step, args);
    return { code: exitCode, err: String(stderr) };
  }
  let err = "";
  // No signal comes here, and a child process for each run would double the time of the test.
  const { removeAfterExit: _unused, ...real } = realWorld();
  const world = { ...real, out: () => {}, err: (text: string) => void (err += text) };
  return { code: await runUtl(args, world, "0"), err };
}

function spawn(line: string, { dir }: Sandbox, target: string, signal?: string): Program {
  const [program, ...args] = wordsOf(line, dir, target);
  const hook = signal === undefined ? [] : ["--import", `${import.meta.dirname}/at-sync.ts`];
  const command = [process.execPath, ...hook, `${ROOT}/${MAINS[program!]}`, ...args];
  return new Program(command, cleanEnv(signal === undefined ? {} : { TEST_SIGNAL: signal }), dir);
}

/** The changes that a run with the target `place` may not make. */
function harm({ may, also }: Omit<Tool, "line">, place: string, changes: string[]): string[] {
  const isAllowed = (change: string, own: string): boolean => {
    const path = change.slice(1);
    const isInside = own === "" || `${path}/`.startsWith(`${own}/`);
    if (may === "borrow" || path.startsWith("live/")) return false;
    if (change.startsWith("+")) return isInside || own.startsWith(`${path}/`);
    return may === "change" ? isInside : may === "replace" && path === own && path !== "fifo";
  };
  return changes.filter((each) => !isAllowed(each, place) && !isAllowed(each, also ?? place));
}

for (const tool of TOOLS) {
  const { line, may, good = may === "borrow" ? "tmp" : "new" } = tool;

  test(`hostile targets: ${line}`, async () => {
    let box = new Sandbox(template);
    const problems: string[] = [];
    for (const [target, place] of Object.entries(TARGETS)) {
      const { code } = await run(line, box.dir, target);
      const changes = box.changes();
      const wrong = code === 0 ? harm(tool, place, changes) : changes;
      if (wrong.length > 0) problems.push(`${target}: exit ${code}, ${wrong.slice(0, 3).join()}`);
      if (changes.length === 0 || box.undo(changes)) continue;
      box[Symbol.dispose]();
      box = new Sandbox(template);
    }
    box[Symbol.dispose]();
    assert.deepEqual(problems, []);
  });

  test(`a second run, and two at once: ${line}`, async () => {
    using alone = new Sandbox(template);
    const first = await run(line, alone.dir, good);
    assert.equal(first.code, 0, first.err);
    const expected = alone.changes();
    assert.deepEqual(harm(tool, good, expected), []);
    const second = await run(line, alone.dir, good);
    if (may === "create") assert.notEqual(second.code, 0);
    assert.deepEqual(second.code === 0 ? harm(tool, good, alone.changes()) : alone.changes(), []);

    using box = new Sandbox(template);
    const both = await Promise.all([run(line, box.dir, good), run(line, box.dir, good)]);
    const successes = both.filter(({ code }) => code === 0).length;
    if (may === "create") assert.equal(successes, 1);
    else if (may !== "change") assert.equal(successes, 2);
    assert.deepEqual(box.changes(), expected);
  });

  test(`a disk error: ${line}`, async () => {
    let box = new Sandbox(template);
    // The numbers grow quickly, because a restore syncs dozens of times.
    for (let number = 0, isReached = true; isReached; number = 2 * number + 1) {
      isReached = false;
      using _fault = atSync(number, () => {
        isReached = true;
        throw Object.assign(new Error("injected"), { code: "EIO" });
      });
      const { code } = await run(line, box.dir, good);
      const changes = box.changes();
      const mayRemain = code === 0 || may === "change";
      assert.deepEqual(mayRemain ? harm(tool, good, changes) : changes, [], `sync ${number}`);
      if (box.undo(changes)) continue;
      box[Symbol.dispose]();
      box = new Sandbox(template);
    }
    box[Symbol.dispose]();
  });

  test(`a signal: ${line}`, async () => {
    using box = new Sandbox(template);
    const signal = ["SIGINT", "SIGTERM", "SIGKILL"][TOOLS.indexOf(tool) % 3]!;
    await spawn(line, box, good, signal).exited;
    assert.deepEqual(harm(tool, good, box.changes()), []);
    const { code, err } = await run(line, box.dir, good);
    assert.deepEqual(code === 0 ? harm(tool, good, box.changes()) : box.changes(), []);
    // An interrupted restore stays, with its mark, so that no empty member starts in its place.
    if (code !== 0) assert.match(err, /unfinished restore|intact catalog/u);
  });
}

for (const { line, ready, isExclusive } of SERVICES) {
  test(`hostile targets, a second run and a signal: ${line}`, async (t) => {
    using box = new Sandbox(template);
    assert.notEqual((await spawn(line, box, "snap.db/x").exited).code, 0);
    assert.deepEqual(box.changes(), []);
    const first = spawn(line, box, "missing/../link/../new");
    t.after(() => first.kill("SIGKILL"));
    await first.saw(ready);
    if (isExclusive) {
      const second = spawn(line, box, "far/new");
      t.after(() => second.kill("SIGKILL"));
      await second.saw(/another (agent uses|cluster runs)/u);
    }
    first.child.kill("SIGTERM");
    await first.exited;
    const changes = box.changes();
    assert.ok(changes.includes("+far/new"), changes.join());
    assert.deepEqual(harm({ may: "change" }, "far/new", changes), []);
  });
}

test("no tool takes a member's directory that the server would look for elsewhere", async () => {
  using box = new Sandbox(template);
  for (const { line } of TOOLS.filter((each) => /--(data|wal)-dir @/u.test(each.line))) {
    const { code, err } = await run(line, box.dir, "link/../new");
    assert.equal(code, 128, line);
    assert.match(err, /new for the server, but .*far.new for other programs/u, line);
  }
  assert.equal(dataDirOf(`${box.dir}/link/../new/member/snap/db`), `${box.dir}/far/new`);
});

test("a signal during a download leaves only the old snapshot", async (t) => {
  using box = new Sandbox(template);
  // Nothing listens at this endpoint, so the tool waits.
  const args = ["--endpoints=127.0.0.1:1", "snapshot", "save", "snap.db"];
  for (const signal of ["SIGTERM", "SIGKILL"] as const) {
    const command = [process.execPath, `${ROOT}/${MAINS["skeinctl"]}`, ...args];
    const tool = new Program(command, cleanEnv(), box.dir);
    t.after(() => tool.kill("SIGKILL"));
    await tool.saw(/fetching snapshot/u);
    tool.kill(signal);
    assert.equal((await tool.exited).signal, signal);
    assert.deepEqual(box.changes(), []);
  }
});

test("a tool that waits for a lock does not get that of a replaced database", async () => {
  using box = new Sandbox(template);
  const world = realWorld();
  const { disk } = world;
  const path = `${box.dir}/stopped/member/snap/db`;
  const request = { path, timeoutMs: 0, write: true };
  const old = await lockFile(world, request);
  const early = disk.openSync(path, {});
  const waiting = lockFile(world, request);
  fs.writeFileSync(`${path}.tmp`, "new");
  fs.renameSync(`${path}.tmp`, path);
  disk.closeSync(old);
  assert.equal(disk.tryLockSync(early), false);
  disk.closeSync(early);
  const file = await waiting;
  assert.equal(disk.sizeSync(file), "new".length);
  disk.closeSync(file);
});

test("every command that takes a file or a directory is in the table", async () => {
  const names = (command: CommandNode<never>, above: string): string[] => {
    const name = above + command.name;
    const takesPath =
      /file|dir/iu.test(command.args ?? "") ||
      (command.flags ?? []).some((flag) => /dir$|^to$|^out/u.test(flag.name));
    const below = (command.children ?? []).flatMap((child) => names(child, `${name} `));
    return takesPath ? [name, ...below] : below;
  };
  const children = await Promise.all(SUBCOMMANDS.map(async (each) => (await each.load()).COMMAND));
  const skein = { name: "skein", summary: "", children };
  const roots = [await loadAll(utlRoot("0")), await loadAll(ctlRoot("0")), await loadAll(skein)];
  const lines = [...TOOLS, ...SERVICES].map(({ line }) => line);
  const missing = roots
    .flatMap((root) => names(root, ""))
    .filter((name) => !(name in OTHERS) && !lines.some((line) => line.startsWith(`${name} `)));
  assert.deepEqual(missing, []);
});
