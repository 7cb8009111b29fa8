import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { Run } from "../../playground/engine/run.ts";
import { onlyReads } from "../../playground/shared/actions.ts";
import { actionsOf, castOf, LESSON_SETUP, LESSONS } from "../../playground/shared/lessons.ts";
import { leaderOf } from "../../playground/shared/view.ts";
import { Prng } from "../../src/base/prng.ts";
import { randomAction } from "./actions.ts";

const SEED = Number(process.env["SEED"] ?? 126);
const ROUNDS = Number(process.env["ROUNDS"] ?? 1);
const ACTIONS = Number(process.env["ACTIONS"] ?? 40);

async function startWriting(seed = SEED, size: 3 | 5 = 3): Promise<Run> {
  const run = await Run.start({ seed, size }, settle);
  await run.act(["writer"]);
  await run.advance(3000);
  return run;
}

/** Types the lines into terminal A, and returns its screen a second later. */
async function type(run: Run, ...lines: string[]): Promise<string> {
  for (const line of lines) await run.act(["type", "A", "", line]);
  await run.advance(1000);
  return run
    .view()
    .terminals[0].lines.map((line) =>
      "values" in line ? line.text.replace(/\{(\w+)\}/g, (_, key) => line.values[key]) : line.text,
    )
    .join("\n");
}

/** What terminal A has printed a second after this line. */
async function answerTo(run: Run, line: string): Promise<string> {
  return (await type(run, line)).split(`$ ${line}\n`).at(-1)!;
}

test("random actions lose no write, and their replay has the same log", async () => {
  for (let seed = SEED; seed < SEED + ROUNDS; seed++) {
    const prng = new Prng(seed);
    const run = await startWriting(seed, prng.pick([3, 5] as const));
    for (let count = 0; count < ACTIONS; count++) {
      await run.act(randomAction(prng));
      await run.advance(prng.pick([0, 3, 50, 500, 2500]));
      for (const { error } of run.view().members) {
        assert.doesNotMatch(error, /AssertionError|TypeError|RangeError/, `seed ${seed}`);
      }
    }
    await run.act(["writer"]);
    await run.act(["heal-all"]);
    await run.advance(30_000);
    const { acknowledged, found, changed, unknown, missing } = run.view().writer;
    assert.equal(missing, 0, `seed ${seed}`);
    assert.equal(found + changed + unknown, acknowledged, `seed ${seed}: all were read back`);
    const replay = await Run.start(run.recording(), settle);
    while (replay.isReplaying) await replay.advance(prng.between(1, 700));
    assert.equal(replay.view().replay, "equal", `seed ${seed}`);
  }
});

test("each text of a lesson comes true and stays true, whatever the visitor reads", async () => {
  const reads = ["help", "get color", "watch color", "ls", "member list"];
  for (let seed = SEED; seed < SEED + ROUNDS; seed++) {
    const prng = new Prng(seed);
    for (const [name, stepsOf] of Object.entries(LESSONS)) {
      const run = await Run.start(LESSON_SETUP, settle);
      await run.advance(prng.pick([0, prng.below(6000)]));
      for (const [at, step] of stepsOf(castOf(run.view())).entries()) {
        const where = `seed ${seed}: step ${at + 1} of ${name}`;
        for (const action of actionsOf(step, run.view())) await run.act(action);
        await run.advance(step.pauseAfterMs ?? 0);
        const endMs = run.world.nowMs + (step.pauseAfterMs === undefined ? 20_000 : 0);
        while (!step.isDone(run.view()) && run.world.nowMs < endMs) await run.advance(16);
        assert.ok(step.isDone(run.view()), where);
        await run.act(["type", prng.pick(["A", "B"]), "", prng.pick(reads)]);
        if (step.pauseAfterMs !== undefined) continue;
        for (let looks = prng.pick([0, 2, 60]); looks > 0; looks--) {
          await run.advance(prng.below(200));
          assert.ok(step.isDone(run.view()), `${where} stays true`);
        }
      }
    }
  }
});

test("only a line that may write puts a lesson on hold", () => {
  for (const line of ["", "help", "get put", "etcdctl get a", "set a b", "lease list", "--help"]) {
    assert.ok(onlyReads(line), line);
  }
  const writes = ["pu a b", "$ etcdctl del a", '"put" a b', "-w json put a b", "lease grant 5"];
  const harmless = ["put --help", "lease grant -h", "put a", "put color=red", "put", "del"];
  for (const line of harmless) assert.ok(onlyReads(line), line);
  writes.push("put a -- --help", 'put a "b --help"', 'put "a" "b"', "del a", "txn");
  for (const line of writes) assert.ok(!onlyReads(line), line);
});

test("Ctrl-C on a waiting lock gives no advice on usage", async () => {
  const run = await Run.start(LESSON_SETUP, settle);
  await run.act(["type", "B", "", "lock job"]);
  await run.advance(1000);
  await type(run, "lock job");
  await run.act(["interrupt", "A"]);
  assert.match(await type(run), /\^C\nError: context canceled$/);
});

test("a replay with one action a ms later has another log", async () => {
  const recording = (await startWriting()).recording();
  const replay = await Run.start({ ...recording, actions: [[1, "writer"]] }, settle);
  await replay.advance(Infinity);
  assert.equal(replay.view().replay, "different");
});

test("the check finds the writes that older copies of all disks lack", async () => {
  const run = await startWriting();
  const { clock } = run.world;
  const machines = [...run.cluster.servers.values()].map(({ machine }) => machine);
  const copies = machines.map(({ disk }) => disk.fork("kill", { clock, seed: SEED }));
  const before = run.view().writer.acknowledged;
  await run.advance(1000);
  const lost = run.view().writer.acknowledged - before;
  for (const { name } of machines) await run.act(["unplug", name]);
  // The writer goes through all its keys meanwhile, which must not make the check forget.
  await run.advance(20_000);
  assert.ok(run.view().writer.isCheckBlocked, "the check says that it cannot read");
  for (const [at, machine] of machines.entries()) machine.replaceDisk(copies[at]);
  await run.act(["heal-all"]);
  await run.advance(20_000);
  const { missing, isCheckBlocked } = run.view().writer;
  assert.equal(isCheckBlocked, false);
  assert.ok(Math.abs(missing - lost) <= 1 && missing > 0, `${missing} missing, ${lost} lost`);
});

test("the visitor's put, del and compact raise no alarm", async () => {
  const run = await startWriting();
  await run.act(["writer"]);
  await type(run, "put writer/2 mine", "del writer/1");
  await run.advance(2000);
  assert.equal(run.view().writer.changed, 2);
  const revision = run.view().writer.acknowledged + 4;
  assert.match(await type(run, "del writer/ --prefix", `compact ${revision}`), /compacted rev/);
  await run.advance(2000);
  const { unknown, found, missing } = run.view().writer;
  assert.ok(unknown > 0, "the history was gone before the check");
  assert.equal(found, 0);
  assert.equal(missing, 0);
});

test("a transaction reads its lines, and Ctrl-C ends a watch and releases a lock", async () => {
  const run = await Run.start({ seed: SEED, size: 3 }, settle);
  assert.match(await type(run, "txn", 'version("a") = "0"', "", "put a b", "", ""), /SUCCESS/);
  assert.match(await type(run, "put"), /Error: put command needs/);
  for (const command of ["watch a", "lock job"]) {
    await type(run, command);
    assert.equal(run.view().terminals[0].state, "running", command);
    await run.act(["interrupt", "A"]);
    await run.advance(1000);
    assert.equal(run.view().terminals[0].state, "idle", command);
  }
  assert.match(await type(run, "lease list"), /found 0 leases/);
});

test("the terminal stores words that contain the byte A0 whole", async () => {
  const run = await startWriting();
  for (const word of ["你好", "voilà", "Рим"]) {
    assert.match(await type(run, `put k ${word}`, "get k"), new RegExp(`\nk\n${word}\n?$`));
  }
});

test("a new member becomes a voter, and a removed leader leaves the picture", async () => {
  const run = await startWriting();
  await run.act(["add"]);
  await run.advance(10_000);
  assert.equal(run.view().members[3].raft?.role, "follower");
  const { name } = leaderOf(run.view().members)!;
  await run.act(["remove", name]);
  await run.advance(10_000);
  assert.ok(!run.cluster.names.includes(name));
  assert.doesNotMatch(await type(run, "member list"), new RegExp(name));
});

test("a member that lacks acknowledged writes gives no snapshot", async () => {
  const run = await Run.start({ seed: SEED, size: 3 }, settle);
  await run.act(["isolate", "m1"]);
  await run.advance(5000);
  await run.act(["type", "A", "m2", "put color blue"]);
  assert.match(await type(run), /OK/);
  await run.act(["kill", "m2"]);
  await run.act(["kill", "m3"]);
  await run.act(["save"]);
  await run.advance(6000);
  assert.equal(run.takeSnapshot(), undefined);
  assert.deepEqual(run.view().task, { kind: "save", error: "" });
  await run.act(["heal-all"]);
  await run.advance(10_000);
  await run.act(["save"]);
  await run.advance(1000);
  assert.ok(Buffer.concat(run.takeSnapshot()!).includes("blue"));
});

test("an error gives each reason once, and no advice that a visitor cannot follow", async () => {
  for (const fault of ["isolate", "kill"] as const) {
    const run = await Run.start({ seed: SEED, size: 3 }, settle);
    await run.act([fault, "m1"]);
    await run.advance(5000);
    await run.act(["type", "A", "m1", "put color red"]);
    await run.advance(6000);
    const screen = await type(run);
    assert.match(screen, /^Error: /m);
    assert.doesNotMatch(screen, /doctor|Start a server|trying again.*trying again/s);
  }
});

test("a time-out speaks of a write only for a write, and does not contradict itself", async () => {
  const commands = {
    "put color red": true,
    "del color": true,
    "lease grant 5": true,
    "get color": false,
    "member list": false,
  };
  for (const [line, isWrite] of Object.entries(commands)) {
    const run = await Run.start({ seed: SEED, size: 3 }, settle);
    await run.act(["isolate", "m1"]);
    await run.advance(5000);
    await run.act(["type", "A", "m1", line]);
    await run.advance(6000);
    const screen = await type(run);
    assert.match(screen, /No answer came in time/, line);
    assert.equal(/write may still take effect/.test(screen), isWrite, screen);
    assert.doesNotMatch(screen, /had no effect/);
  }
});

test("an unknown command says so, and suggests the right one", async () => {
  const run = await Run.start({ seed: SEED, size: 3 }, settle);
  const answers = {
    "set a b": /unknown command "set". Try 'put a b'/,
    'set 颜色 "b c"': /Try 'put 颜色 "b c"'/,
    ls: /unknown command "ls". Try 'get "" --prefix'/,
    "etcdctl rm a": /unknown command "rm". Try 'del a'/,
    "gte a --prefix": /unknown command "gte". Try 'get a --prefix'/,
    "PUT a b": /Try 'put a b'/,
    你好: /unknown command "你好"/,
    "-w json set a b": /unknown command "set"/,
    "lease grnat 5": /Did you mean this\?\s+grant/,
    "member provision": /unknown command "provision"/,
    defrag: /lacks this command/,
    etcdctl: /Usage:/,
    "$ ETCDCTL_API=3 etcdctl put a b": /^\nOK$/,
    'get "" --prefix': /^\na\nb$/,
  };
  for (const [line, answer] of Object.entries(answers)) {
    const screen = await type(run, line);
    assert.match(screen.split(`$ ${line}`).at(-1)!, answer);
  }
});

test("a likely mistake gets a hint, and writes nothing", async () => {
  const run = await Run.start(LESSON_SETUP, settle);
  await type(run, "put color red");
  const hints = {
    "put color = blue": /: put color blue$/,
    "put color=blue": /: put color blue$/,
    'put color="blue"': /: put color blue$/,
    "put color= blue": /: put color blue$/,
    "put color =blue": /: put color blue$/,
    "put color: blue": /: put color blue$/,
    "put 颜色＝深 蓝": /: put 颜色 "深 蓝"$/,
    "put color": /: put color blue$/,
    "put color dark blue": /: put color "dark blue"$/,
    "etcdctl -w json pu --ttl 5 color dark blue": /: put color "dark blue"$/,
    'put color "dark blue': /quote is not closed/,
    "put color 'blue": /quote is not closed/,
    'put color blue"': /quote is not closed/,
    'put color="dark blue"': /quote is not closed/,
    "put color “blue”": /straight quotes/,
    "put 颜色 「蓝」": /straight quotes/,
    "put 颜色\u3000蓝色": /ordinary space/,
    "put 颜色\u3000蓝色\u3000深 x": /ordinary space/,
    "put\u3000颜色\u3000蓝色": /ordinary space/,
    "put my\u00a0color blue": /ordinary space/,
    "del my name": /Add --range.*: del "my name"$/,
    "watch my name": /: watch "my name"$/,
    "lock my job": /: lock "my job"$/,
    "get my color": /: get "my color"$/,
    "watch a b c": /: watch "a b c"$/,
    "get colour": /^No such key/,
    "del colour": /^0\nNo such key/,
  };
  for (const [line, hint] of Object.entries(hints)) assert.match(await answerTo(run, line), hint);
  const screen = await type(run, "txn", "", "put color dark blue", "", "");
  assert.match(screen, /: put color "dark blue"\n.*SUCCESS/s);
  assert.equal(leaderOf(run.view().members)!.raft!.revision, 2);
});

test("a suggested line works when it is typed", async () => {
  const run = await Run.start(LESSON_SETUP, settle);
  const suggestions = {
    "SET color=blue": "put color blue",
    "PUT color dark blue": 'put color "dark blue"',
    "color = blue": "put color blue",
    "put temp -5": "put temp -- -5",
    "put temp = -5": "put temp -- -5",
    "put temp -0.5 --ttl 60": "put temp --ttl 60 -- -0.5",
    "set temp=-5": "put temp -- -5",
    "set temp -5": "put temp -- -5",
    "lease grant 10s": "lease grant 10",
    "put a b --ttl=2min": "put a b --ttl=120",
    "ls -l": 'get "" --prefix',
    "rm -f a": "del a",
    leader: "endpoint status",
  };
  for (const [line, suggestion] of Object.entries(suggestions)) {
    const answer = await answerTo(run, line);
    assert.ok(answer.endsWith(`: ${suggestion}`) || answer.endsWith(`'${suggestion}'.`), answer);
    await type(run, suggestion);
    assert.equal(run.view().terminals[0].lines.at(-1)!.kind, "output", suggestion);
  }
  assert.match(await answerTo(run, "unlock job"), /^To release a lock, press Ctrl-C/);
  assert.match(await answerTo(run, "kill m1"), /^To break or heal a member, click it/);
});

test("txn gives an example for a wrong line, and its help has one that runs", async () => {
  const run = await Run.start(LESSON_SETUP, settle);
  await type(run, "put color blue", "txn");
  assert.match(await type(run, "color = blue"), /: value\("color"\) = "blue"$/);
  assert.match(await type(run, "version(a) == 0"), /: version\("a"\) = "0"$/);
  assert.match(await type(run, 'value("color") = "blue"', "", "size = 5"), /: put size 5$/);
  assert.match(await type(run, "put size 5", "", ""), /SUCCESS\s+OK$/);
  const [example] = /skeinctl txn --interactive[^]*(?=\n\nFlags)/.exec(
    await answerTo(run, "txn --help"),
  )!;
  assert.match(await type(run, ...example.split("\n")), /SUCCESS\s+OK$/);
  assert.equal(await answerTo(run, "get color"), "color\ngreen");
});

test("the picture names the member that has answered, never one that is cut off", async () => {
  for (const name of ["m1", "m2", "m3"]) {
    const run = await startWriting();
    await run.act(["isolate", name]);
    await run.advance(5000);
    for (let round = 0; round < 4; round++) {
      assert.match(await answerTo(run, "put color red"), /OK$/);
      assert.notEqual(run.view().contacts["A"] ?? name, name);
    }
    await type(run, "put color");
    assert.equal(run.view().contacts["A"], undefined, "a refused line has asked no member");
    await run.act(["type", "B", "m2", "watch color"]);
    await run.advance(100);
    assert.equal(run.view().contacts["B"], "m2");
  }
});

test("a line that only resembles a mistake runs", async () => {
  const run = await Run.start(LESSON_SETUP, settle);
  const answers = {
    'put "a=b" "="': "OK",
    'put b {"x":1}': "OK",
    "put c it's": "OK",
    "put d '“5\" x”'": "OK",
    "put --ttl 60 e x=1": "OK",
    "put e --ignore-value": "OK",
    'put f:1 ""': "OK",
    "get f:1 --print-value-only": "",
    "get a z --print-value-only --limit 5": '=\n{"x":1}\nit\'s\n“5" x”\nx=1',
    "del a c --range": "2",
    'put g "深\u3000蓝"': "OK",
  };
  for (const [line, answer] of Object.entries(answers)) {
    assert.equal(await answerTo(run, line), answer, line);
  }
  assert.match(await type(run, 'watch "a" "z"'), /\$ watch "a" "z"$/);
});

test("a busy terminal says what becomes of a line", async () => {
  const run = await Run.start(LESSON_SETUP, settle);
  const [id] = /[\da-f]{12,}/.exec(await answerTo(run, "lease grant 600"))!;
  for (const command of ["watch a", "lock job", `lease keep-alive ${id}`]) {
    await type(run, "get a", command, "put a early");
    assert.match(await type(run, "put a b"), /Ctrl-C.*: put a early\n(.*\n)*.*Ctrl-C.*: put a b$/);
    await run.act(["interrupt", "A"]);
    assert.match(await answerTo(run, "get a"), /^No such key/, command);
  }
  assert.match(await type(run, "put a b", "get a"), /runs next: get a\nOK\n\$ get a\na\nb$/);
});

test("a command that cannot succeed names the broken member, once", async () => {
  const hints = { kill: "is down", unplug: "is down", freeze: "is frozen", isolate: "is cut off" };
  for (const [fault, hint] of Object.entries(hints)) {
    for (const line of ["put color red", "watch color"]) {
      const run = await Run.start(LESSON_SETUP, settle);
      await run.act([fault as keyof typeof hints, "m1"]);
      await run.advance(4000);
      await run.act(["type", "A", "m1", line]);
      await run.advance(6000);
      const screen = await type(run);
      assert.equal(screen.split(`m1 ${hint}.`).length, 2, screen);
      assert.doesNotMatch(screen, /--endpoints/);
    }
  }
  const run = await Run.start(LESSON_SETUP, settle);
  await run.act(["kill", "m1"]);
  await run.advance(4000);
  assert.equal(await answerTo(run, "put color red"), "OK");
  await run.act(["kill", "m2"]);
  await type(run, "put color red");
  await run.advance(6000);
  assert.match(await type(run), /The cluster has no quorum/);
});
