// `skeindb/testing` in the real test runners: the examples of the guide, and fake timers.

import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import type { LongSize } from "../../scripts/test/long.ts";
import { ROOT } from "../integration/program.ts";
import { output } from "./programs.ts";

/** The packages of the runners that Node does not bring. */
export const RUNNER_PACKAGES = ["vitest@4.1.12", "jest@30.5.2"];

/** A test runner. Most fields are source text for its test files. */
interface Runner {
  /** How the guide runs an example, before the name of its file. */
  readonly command: string;
  /** Node's arguments for the same, in a folder of the project. */
  readonly args: readonly string[];
  readonly extension: string;
  readonly imports: string;
  readonly load: "require" | "await import";
  readonly fakeTimers: string;
  readonly realTimers: string;
  readonly canFakeBeforeLoading: boolean;
  /** A test that cannot work, and the remedy that the runner must show for it. */
  readonly mistake: { readonly test: string; readonly remedy: RegExp };
}

const RUNNERS = {
  "node:test": {
    command: "node --test",
    args: ["--test"],
    extension: "mjs",
    imports: 'import assert from "node:assert"; import { mock, test } from "node:test";',
    load: "await import",
    fakeTimers: "mock.timers.enable()",
    realTimers: "mock.timers.reset()",
    canFakeBeforeLoading: false,
    mistake: {
      test: `mock.timers.enable();
        test("a", async (t) => { await (await import("skeindb/testing")).testCluster(t); });`,
      remedy: /Import it at the top of the file/,
    },
  },
  Vitest: {
    command: "npx vitest run",
    args: ["../node_modules/vitest/vitest.mjs", "run", "--testTimeout=300000", "--pool=threads"],
    extension: "mjs",
    imports: 'import assert from "node:assert"; import { test, vi } from "vitest";',
    load: "await import",
    fakeTimers: "vi.useFakeTimers({ now: 0 })",
    realTimers: "vi.useRealTimers()",
    canFakeBeforeLoading: true,
    mistake: {
      test: `import { testMember } from "skeindb/testing";
        test("a", async (t) => {
          vi.useFakeTimers({ toFake: ["nextTick"] });
          await testMember(t).finally(() => vi.useRealTimers());
        });`,
      remedy: /toFake without "nextTick"/,
    },
  },
  Jest: {
    command: "npx jest",
    // In band, Jest does not exit if a member leaves a timer or a socket behind.
    args: ["../node_modules/jest/bin/jest.js", "--runInBand", "--testTimeout=300000"],
    extension: "js",
    imports: 'const assert = require("node:assert");',
    load: "require",
    fakeTimers: "jest.useFakeTimers({ now: 0 })",
    realTimers: "jest.useRealTimers()",
    canFakeBeforeLoading: true,
    mistake: {
      test: 'test("a", async (t) => { await require("skeindb/testing").testMember(t); });',
      remedy: /^(?!.*Exceeded timeout).*afterEach\(\(\) => server\.close\(\)\)/s,
    },
  },
} satisfies Record<string, Runner>;

/** Each step needs a timer or a clock of the member or of a client. */
const USE_MEMBER = `
  const own = new Client({ endpoints: server.endpoints, timeoutMs: Infinity });
  const lease = await own.lease.grant(1);
  const lock = await new Mutex(own, "lock").lock();
  const pause = () => assert.rejects(new Mutex(own, "lock").lock({ timeoutMs: 200 }), /timed out/);
  do await pause(); while ((await server.client.lease.timeToLive(lease)).ttl >= 0);
  await server.expireLease(lock);
  await own.auth.userAdd("ann", "secret");
  const metrics = await new Promise((resolve) => get(server.endpoints[0] + "/metrics", resolve));
  assert.equal(metrics.resume().statusCode, 200);
  own.close();`;
const USE_CLUSTER = `
  const leader = await server.leader();
  await leader.crash();
  await server.leader();
  await leader.start();
  assert.equal(await server.client.kv.get("a"), null);`;

type Moment = "before loading" | "before the start" | "after the start";

function fakeTimerTests(runner: Runner, moment: Moment, size: LongSize): string {
  const fakeIf = (now: Moment): string => (now === moment ? `${runner.fakeTimers};` : "");
  const uses = { testMember: USE_MEMBER, ...(size === "full" && { testCluster: USE_CLUSTER }) };
  const tests = Object.entries(uses).map(
    ([start, use]) => `test("${start}", async () => {
      ${fakeIf("before the start")}
      const log = [];
      const server = await testing.${start}({ onLog: (entry) => log.push(entry) });
      ${fakeIf("after the start")}
      try { ${use} } finally { await server.close(); }
      assert.notEqual(log.length, 0);
      assert.equal(Date.now(), 0, "the time of the test stands still");
      ${moment === "before loading" ? "" : runner.realTimers}
    });`,
  );
  return `${runner.imports}
    ${fakeIf("before loading")}
    const testing = ${runner.load}("skeindb/testing");
    const { Client, Mutex } = ${runner.load}("skeindb-client");
    const { get } = ${runner.load}("node:http");
    ${tests.join("\n")}`;
}

/** The guide's examples for a runner, by file name. Each begins with the command that runs it. */
function examplesFor({ command }: Runner): Map<string, string> {
  const guide = readFileSync(path.join(ROOT, "docs/guides/embedding.md"), "utf8");
  const blocks = [...guide.matchAll(new RegExp(`^// ${command} (\\S+)\n([^]*?)^\`\`\``, "gm"))];
  assert.notEqual(blocks.length, 0, `the guide has no example for ${command}`);
  return new Map(blocks.map(([, file, text]) => [file!, text!]));
}

/**
 * Runs tests with that runner and that Node, in a project that has installed the packages. Only the
 * full size starts clusters, which cannot keep a leader while other suites take their CPU time.
 */
export async function useRunner(
  name: keyof typeof RUNNERS,
  node: string,
  project: string,
  size: LongSize = "full",
): Promise<void> {
  const runner: Runner = RUNNERS[name];
  const run = (files: ReadonlyMap<string, string>): Promise<string> => {
    const dir = mkdtempSync(path.join(project, "runner-"));
    writeFileSync(path.join(dir, "package.json"), "{}");
    for (const [file, text] of files) writeFileSync(path.join(dir, file), text);
    return output(dir, [node, ...runner.args, ...files.keys()]);
  };
  const files = examplesFor(runner);
  if (size === "ci") files.delete("cluster.test.mjs");
  const moments: Moment[] = ["before the start", "after the start"];
  if (runner.canFakeBeforeLoading) moments.push("before loading");
  for (const moment of moments) {
    files.set(
      `${moment.replaceAll(" ", "-")}.test.${runner.extension}`,
      fakeTimerTests(runner, moment, size),
    );
  }
  await run(files);
  const { test, remedy } = runner.mistake;
  await assert.rejects(
    run(new Map([[`mistake.test.${runner.extension}`, runner.imports + test]])),
    remedy,
  );
}
