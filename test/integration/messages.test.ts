/** What the programs say after an operator's usual mistakes. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { closeSync, mkdirSync, openSync, symlinkSync } from "node:fs";
import { devNull } from "node:os";
import { test, type TestContext } from "node:test";
import { cleanEnv, Program, ROOT, withTempDir } from "./program.ts";
import { ANY_PORT_URL, freePorts } from "./server-process.ts";

const PROGRAMS = {
  skein: "scripts/start.cjs",
  skeinctl: "src/cli/ctl/main.ts",
  skeinutl: "src/cli/utl/main.ts",
};

function start(t: TestContext, name: keyof typeof PROGRAMS, ...lines: string[]): Program {
  const command = [process.execPath, PROGRAMS[name], ...lines.join(" ").split(" ")];
  const program = new Program(command, cleanEnv(), ROOT);
  t.after(() => program.kill("SIGKILL"));
  return program;
}

async function outputOf(program: Program): Promise<string> {
  await program.exited;
  return program.stdout + program.stderr;
}

test("a member has a name, and says why it finds no cluster after a restore with http", (t) =>
  withTempDir(async (dir) => {
    const [client, peer] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
    const first = start(
      t,
      "skein",
      `--name=c --data-dir=${dir}/old --listen-client-urls=http://${client}`,
      `--listen-peer-urls=${ANY_PORT_URL}`,
    );
    const skeinctl = (line: string) =>
      outputOf(start(t, "skeinctl", `--endpoints=${client} --command-timeout=60s`, line));
    await first.saw(/ready to serve/);
    assert.match(
      await skeinctl("member update c --peer-urls=http://c:1"),
      /^Member +\w{9,} updated/,
    );
    assert.match(
      await skeinctl("move-leader zz"),
      /expecting ID in Hex or the name of a member: c\n/,
    );
    await skeinctl(`snapshot save ${dir}/db`);
    await skeinctl("member add e --peer-urls=http://127.0.0.1:1");
    assert.match(await skeinctl("put a b --command-timeout=3s"), /may have no quorum/);
    first.kill("SIGKILL");

    for (const name of [".cache", "lost+found"])
      mkdirSync(`${dir}/new/${name}`, { recursive: true });
    const own = `--name=c --data-dir=${dir}/new`;
    // The URL of d leads to the TLS port of c, which stands in for a second member.
    const restore = start(
      t,
      "skeinutl",
      `snapshot restore ${dir}/db ${own} --initial-advertise-peer-urls=http://c:1`,
      `--initial-cluster=c=http://c:1,d=http://${peer}`,
    );
    assert.equal((await restore.exited).code, 0, restore.stderr);
    const restored = start(
      t,
      "skein",
      `${own} --listen-client-urls=${ANY_PORT_URL}`,
      `--listen-peer-urls=https://${peer} --peer-auto-tls`,
    );
    await restored.saw(/it may expect https.*restore again with the right.*waiting for a quorum/);
    restored.kill("SIGKILL");

    await start(t, "skeinutl", `snapshot restore ${dir}/db --data-dir=${dir}/alone`).exited;
    const startAlone = (cluster: string): Program =>
      start(
        t,
        "skein",
        `--name=c --data-dir=${dir}/alone --initial-cluster=${cluster}`,
        `--listen-client-urls=${ANY_PORT_URL} --listen-peer-urls=${ANY_PORT_URL}`,
      );
    const refusal = await outputOf(startAlone("c=http://c:1,d=http://d:1"));
    assert.match(refusal, /restored as a cluster of one member at http:\/\/localhost:2380/);
    const intended = startAlone("c=http://c:1");
    await intended.saw(/ready to serve/);
    intended.kill("SIGKILL");
    await intended.exited;
    const alone = startAlone("c=http://c:1,d=http://d:1");
    await alone.saw(/restore each again.*a cluster of its own/);
    alone.kill("SIGKILL");
    await Promise.all([first.exited, restored.exited, alone.exited]);
  }));

test("a command and a program that wait for a cluster name the cause", async (t) => {
  const waiting = [
    start(t, "skeinctl", "make-mirror 127.0.0.1:2 --endpoints=127.0.0.1:1"),
    start(t, "skein", "grpc-proxy start --listen-addr=127.0.0.1:0 --endpoints=127.0.0.1:1"),
  ];
  for (const each of waiting) await each.saw(/^(?=.*cannot be reached).*refused/im);
});

const skip = spawnSync("script", ["-qec", "true", "/dev/null"]).status !== 0 && "needs util-linux";

test("on a terminal, npm start shows nothing but warnings before its banner", { skip }, (t) =>
  withTempDir(async (dir) => {
    const urls = `--listen-client-urls=${ANY_PORT_URL} --listen-peer-urls=${ANY_PORT_URL}`;
    const line = `exec ${process.execPath} ${PROGRAMS.skein} --data-dir=${dir} ${urls}`;
    const env = cleanEnv({ npm_lifecycle_event: "start" });
    const terminal = new Program(["script", "-qec", line, "/dev/null"], env, ROOT);
    t.after(() => terminal.kill("SIGKILL"));
    await terminal.saw(/Try in another terminal/);
    terminal.child.stdin!.write("\x03");
    assert.doesNotMatch(await outputOf(terminal), /\tinfo\t/);
  }),
);

/** Runs `line` on a terminal or into a pipe. Its first word names a link to one of the programs. */
function runAs(
  line: string,
  output: "terminal" | "pipe",
): Promise<{ text: string; status: number | null }> {
  return withTempDir(async (cwd) => {
    const name = line.split(" ")[0]!;
    symlinkSync(
      `${ROOT}/${PROGRAMS[name.replace("etcd", "skein") as keyof typeof PROGRAMS]}`,
      `${cwd}/${name}`,
    );
    const command = `exec ${process.execPath} ./${line} 2>&1`;
    const env = cleanEnv(line.includes("--name") ? { ETCD_NAME: "a" } : {});
    const options = { cwd, env, encoding: "utf8" } as const;
    const { stdout, status } =
      output === "terminal"
        ? spawnSync("script", ["-qec", command, "/dev/null"], options)
        : spawnSync("sh", ["-c", command], options);
    return { text: stdout.replaceAll("\r", "").replaceAll(/"ts":"[^"]*"/g, ""), status };
  });
}

const MISTAKES: Record<string, [status: number, ending: RegExp]> = {
  "skein --datadir x": [2, /^Error: .* -datadir\nDid you mean --data-dir\?\n.*\n$/],
  "skein start": [1, /^Error: "start".*\n.*run 'skein' without "start"\.\n.*\n$/],
  "skein --name b": [1, /^Error: ETCD_NAME.*\n.*'unset ETCD_NAME'\.\n$/],
  "skein --log-outputs no/log": [1, /\nskein: cannot open the log.*\n.*--log-outputs\.\n$/],
  "skein gateway start --endpoint x": [1, /^Error: .*\nDid you mean --endpoints\?\n.*\n$/],
  "skeinctl get a --endpoints=127.0.0.1:1": [
    1,
    /^[^{]*refused\)\nStart a server with 'skein'.*\n$/,
  ],
  "skeinctl member lst": [0, /Did you mean this\?\n\tlist\n\n.*\n$/],
  "skeinutl defrag --datadir x": [1, /^Error: .*\nDid you mean --data-dir\?\n.*\n$/],
  "skeinutl snapshot status x": [1, /^Error: .*no such file.*\nCheck the path.*\n$/],
};

for (const [line, [status, ending]] of Object.entries(MISTAKES)) {
  test(`on a terminal, "${line}" ends with the cause and what to type`, { skip }, async () => {
    const shown = await runAs(line, "terminal");
    assert.match(shown.text, ending);
    assert.equal(shown.status, status);
  });
}

test(
  "a pipe, and a terminal under etcd's names, get etcd's form of an error",
  { skip },
  async () => {
    const forms = {
      "skein start": /"msg":"failed to verify flags"/,
      "skeinctl get --prefx": /^Flags:/m,
      "skeinutl defrag --datadir x": /^Flags:/m,
    };
    for (const [line, form] of Object.entries(forms)) {
      const piped = await runAs(line, "pipe");
      assert.match(piped.text, form);
      assert.deepEqual(await runAs(line.replace("skein", "etcd"), "terminal"), piped);
    }
  },
);

test("skeinctl explains a standard input that cannot be read, as under nohup", () => {
  const writeOnly = openSync(devNull, "w");
  const { status, stderr } = spawnSync(process.execPath, [PROGRAMS.skeinctl, "put", "key"], {
    cwd: ROOT,
    env: cleanEnv(),
    stdio: [writeOnly, "ignore", "pipe"],
    encoding: "utf8",
  });
  closeSync(writeOnly);
  assert.match(stderr, /^Error: standard input cannot be read: [^\n]*\n$/);
  assert.equal(status, 3);
});
