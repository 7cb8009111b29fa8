import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import path from "node:path";
import { test, type TestContext } from "node:test";
import { Client } from "../../src/client/index.ts";
import { type ServerProgram, skeinProgram, startServer } from "../compat/ctl/servers.ts";
import { needOracle } from "../compat/oracles/oracles.ts";
import { cleanEnv, ROOT } from "./program.ts";

/** What each program in `examples/` must print before it ends. */
const OUTPUT: Readonly<Record<string, string>> = {
  "barrier.ts": "loaded\n".repeat(3) + "indexed\n".repeat(3),
  "basics.ts": "hello\n3\n{ name: 'Ann' }\n[ 'app/greeting', 'app/owner', 'app/retries' ]\ntrue\n",
  "children.ts": "[ 'rack-1' ]\n[ 'berlin', 'tokyo' ]\n[ 'tokyo' ]\n[]\n",
  "config.ts": "info 10\ndebug 20\n",
  "ephemeral.ts": "created: true\nworkers/w-0000000001\n[]\n",
  "grpc.ts": "hello, Ann\n",
  "leader.ts": "leader: node-1\nnot the leader any more\n",
  "live-map.ts": "ann was stored\nAnn true\n",
  "lock.ts": "written: true\n",
  "queue.ts": "mail to ann\nmail to bob\n",
  "read-write-lock.ts": "writer beside two readers: null\nreader beside a writer: null\n",
  "registry.ts": "hello from 1 instance\n",
  "semaphore.ts": "a third permit: null\n",
  "service.ts": "leading\nstopped\n",
  "tracing.ts": "hello\n",
  "transfer.ts": "left: 70\n",
  "watch.ts": "put lights/hall on\ndelete lights/hall \nstopped\n",
};
/** The output after which the test presses Ctrl-C, for the program that runs until then. */
const INTERRUPT_AFTER = "delete lights/hall \n";
const OPTIONS = { timeout: 300_000 };

const read = (file: string): string => readFileSync(path.join(ROOT, file), "utf8");

test("the docs show each example as it is, or link to it", () => {
  const pages = read("docs/guides/client.md") + read("docs/guides/recipes.md");
  // test/compat/ctl/security.test.ts runs users.ts, which needs TLS.
  const names = [...Object.keys(OUTPUT), "users.ts"].sort();
  const files = readdirSync(path.join(ROOT, "examples")).filter((name) => name.endsWith(".ts"));
  assert.deepEqual(files.sort(), names);
  const blocks = new Set([...pages.matchAll(/^```ts\n(.*?)^```$/gms)].map(([, text]) => text));
  for (const name of names) {
    const isShown = blocks.delete(read(`examples/${name}`));
    const isLinked = pages.includes(`(../../examples/${name})`);
    assert.ok(isShown || isLinked, `${name} is missing from the docs, or differs`);
  }
  assert.deepEqual([...blocks], [], "these blocks are not in examples/");
});

async function runExamples(t: TestContext, program: ServerProgram): Promise<void> {
  const server = await startServer(program);
  t.after(() => server.kill());
  using client = new Client({ endpoints: server.endpoint });
  const untilReported = async (): Promise<void> => {
    const options = { prefix: true, startRevision: 1 };
    for await (const { events } of client.watch("reports/", options)) if (events.length > 0) return;
  };
  for (const [name, expected] of Object.entries(OUTPUT)) {
    const source = read(`examples/${name}`);
    assert.ok(source.includes("new Client()"), `${name} must use the default endpoint`);
    const own = source.replace("new Client()", `new Client({ endpoints: "${server.endpoint}" })`);
    const args = ["--conditions=skein-source", "--input-type=module-typescript", "--eval", own];
    const child = spawn(process.execPath, args, { cwd: ROOT, env: cleanEnv() });
    t.after(() => child.kill("SIGKILL"));
    let output = "";
    for (const stream of [child.stdout, child.stderr]) {
      stream.on("data", (chunk: Buffer) => {
        output += String(chunk);
        if (output.endsWith(INTERRUPT_AFTER)) child.kill("SIGINT");
        if (output === "leading\n") void untilReported().then(() => child.kill("SIGTERM"));
      });
    }
    const [code] = await once(child, "close");
    assert.deepEqual({ name, output, code }, { name, output: expected, code: 0 });
  }
}

test("the examples do what they say, and end", OPTIONS, (t) => runExamples(t, skeinProgram()));

test("the examples do the same with etcd", OPTIONS, async (t) => {
  const command = needOracle(t, "etcd", "3.7");
  if (command !== undefined) await runExamples(t, { label: "etcd", command, prefix: [] });
});
