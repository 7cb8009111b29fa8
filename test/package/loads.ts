/** Checks what the programs load, which decides the CPU time of a probe and of a start. */
import assert from "node:assert/strict";
import { statSync, writeFileSync } from "node:fs";
import path from "node:path";
import { testMember } from "../../src/embed/testing.ts";
import { cleanEnv, Program } from "../integration/program.ts";

/** A little more than a probe needs. The whole skeinctl would load 50 files with 900 KB. */
const PROBE_MAX = { files: 9, bytes: 620_000 };
/** Each of these modules of Node takes milliseconds, and a probe without TLS needs none. */
const SLOW_BUILTIN = /^NativeModule (crypto|tls|https?|http2|dns|tty|child_process|v8)$/;
/** Prints the loaded modules when skeinctl ends. With a fixed clock, it calls `process.exit`. */
const REPORTER = `
  performance.now = () => 0;
  process.on("exit", () => {
    const files = [...skeinLoader.loaded.keys()].map((name) => "node_modules/skeindb/dist/" + name);
    require("fs").writeSync(2, "\\n" + JSON.stringify({ files, builtins: process.moduleLoadList }));
  });`;

const PROBES = [
  "endpoint health",
  "-w json --dial-timeout 60s endpoint status",
  "get a",
  "put a 1",
];
/** Command lines that look like probes, but need further code, and a part of their output. */
const OTHERS: Readonly<Record<string, RegExp>> = {
  "--hex put get 1": /^OK/,
  "--password get put a 1": /^OK/,
  "get a -w yaml": /1/,
  "get --help": /--prefix/,
  "lock a echo held": /^held/,
  "del b -w json": /header/,
  "get a --snapshot missing.db": /^Error: .*missing\.db/,
};

async function finished(command: string[], env: NodeJS.ProcessEnv, cwd: string) {
  const program = new Program(command, env, cwd);
  const { code } = await program.exited;
  return { code, stdout: program.stdout, stderr: program.stderr };
}

/** The probes of the package that `project` has installed load little, and nothing is missing. */
export async function checkProbeLoads(project: string): Promise<void> {
  await using member = await testMember();
  const reporter = path.join(project, "report-loads.cjs");
  writeFileSync(reporter, REPORTER);
  const command = [process.execPath, "--require", reporter, "node_modules/.bin/skeinctl"];
  command.push("--endpoints", member.endpoints[0]!, "--command-timeout=60s");
  const run = (line: string) => finished([...command, ...line.split(" ")], cleanEnv(), project);
  for (const line of PROBES) {
    const { code, stderr } = await run(line);
    assert.equal(code, 0, stderr);
    type Report = Record<"files" | "builtins", string[]>;
    const { files, builtins } = JSON.parse(stderr.split("\n").at(-1)!) as Report;
    const bytes = files.reduce((sum, file) => sum + statSync(path.join(project, file)).size, 0);
    assert.ok(files.length <= PROBE_MAX.files, `${line} loads ${files.length} files`);
    assert.ok(bytes <= PROBE_MAX.bytes, `${line} loads ${bytes} bytes`);
    assert.deepEqual(
      builtins.filter((name) => SLOW_BUILTIN.test(name)),
      [],
      line,
    );
  }
  for (const [line, expected] of Object.entries(OTHERS)) {
    const { stdout, stderr } = await run(line);
    assert.doesNotMatch(stderr, /Cannot find module/, line);
    assert.match(stdout || stderr, expected, line);
  }
}

/** V8 accepts the compiled code of the executable in `bin`, at each size of the server's heap. */
export async function checkCompiledCode(bin: string): Promise<void> {
  const servers = ["200MiB", "300MiB", "2GiB"].map(
    (limit) => `skein --memory-limit=${limit} --version`,
  );
  for (const line of ["skeinctl get --help", "skeinutl version", ...servers]) {
    const { stderr } = await finished(`./${line}`.split(" "), { NODE_DEBUG: "skein" }, bin);
    assert.match(stderr, /: precompiled$/m, line);
    // In the package, from which the code comes, Node itself loads the launcher.
    assert.doesNotMatch(stderr, /(?<!launch\.cjs): compiled now$/m, line);
  }
}
