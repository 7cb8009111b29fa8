// The built packages in Bun, in Deno and in Jest's jsdom environment.

import assert from "node:assert/strict";
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import path from "node:path";
import { writeBundle, writeLibraryBundle } from "../../scripts/package/bundle.ts";
import { libraryManifests, packedManifest } from "../../scripts/package/manifest.ts";
import { readManifest, writeManifest } from "../../scripts/package/manifest.ts";
import { DENO_PACKAGE } from "../package/deno.ts";
import { output } from "../package/programs.ts";
import type { Scenario } from "./scenario.ts";

const BUN_ARCH = process.arch.replace("arm64", "aarch64");
const BUN_PACKAGE = `@oven/bun-${process.platform}-${BUN_ARCH}@1.5.0`;
const JEST_PACKAGES = ["jest@30.5.2", "jest-environment-jsdom@30.5.2"];

const folderOf = (spec: string): string => `node_modules/${spec.slice(0, spec.lastIndexOf("@"))}`;
const COMMANDS = {
  Bun: [`${folderOf(BUN_PACKAGE)}/bin/bun`],
  Deno: [`${folderOf(DENO_PACKAGE)}/deno`, "run", "--allow-all"],
};

const USE_TEST_SERVERS = `import assert from "node:assert/strict";
  import { Client, Mutex } from "skeindb-client";
  import { testCluster, testMember } from "skeindb/testing";
  for (const start of [testMember, testCluster]) {
    const server = await start();
    const client = new Client({ endpoints: server.endpoints, timeoutMs: 60_000 });
    await new Mutex(client, "lock").run(() => client.kv.put("a", "1"));
    assert.equal((await client.kv.range("a")).count, 1);
    client.close();
    await server.close();
  }
  console.log("done");`;

const USE_DATA_DIRECTORY = `import { startMember } from "skeindb";
  import { systemPlatform } from "skeindb/multiraft";
  for (const start of [() => startMember({ dataDir: "data" }), async () => systemPlatform()]) {
    await start().catch((error) => console.log(error.message));
  }`;

/** Installs the runtimes and our packages, unless an earlier scenario has. Returns the project. */
async function install(sharedDir: string): Promise<string> {
  const project = path.join(sharedDir, "runtimes");
  if (existsSync(project)) return project;
  mkdirSync(project);
  writeFileSync(path.join(project, "package.json"), "{}");
  const npm = ["npm", "install", "--no-audit", "--no-fund", "--prefer-offline", "--ignore-scripts"];
  await output(project, [...npm, BUN_PACKAGE, DENO_PACKAGE, ...JEST_PACKAGES]);
  const server = readManifest();
  for (const manifest of [server, ...libraryManifests(server)]) {
    const folder = path.join(project, "node_modules", manifest.name);
    const dist = path.join(folder, "dist");
    mkdirSync(dist, { recursive: true });
    await (manifest === server ? writeBundle : writeLibraryBundle)(manifest, dist);
    writeManifest(folder, packedManifest(manifest));
  }
  return project;
}

function scenariosOf(runtime: keyof typeof COMMANDS): Scenario[] {
  const runProgram = async (sharedDir: string, text: string): Promise<string> => {
    const project = await install(sharedDir);
    const [command, ...args] = COMMANDS[runtime];
    writeFileSync(path.join(project, "program.mjs"), text);
    return output(project, [path.join(project, command!), ...args, "program.mjs"]);
  };
  return [
    {
      name: `${runtime}: the client uses a test member and a test cluster`,
      async run({ sharedDir }) {
        assert.equal(await runProgram(sharedDir, USE_TEST_SERVERS), "done\n");
      },
    },
    {
      name: `${runtime}: a data directory is refused`,
      async run({ sharedDir }) {
        const refusals = new RegExp(`^(.* data directory in ${runtime}: run .*\n){2}$`);
        assert.match(await runProgram(sharedDir, USE_DATA_DIRECTORY), refusals);
        assert.ok(!existsSync(path.join(await install(sharedDir), "data")), "nothing is written");
      },
    },
  ];
}

async function useJsdom(sharedDir: string): Promise<void> {
  const project = await install(sharedDir);
  const files = {
    "refused.test.js": `test.each(["skeindb-client", "skeindb/testing"])("%s", (name) => {
      expect(() => require(name)).toThrow("@jest-environment node");
    });`,
    "remedy.test.js": `/** @jest-environment node */
      test("the remedy works", async () => {
        const server = await require("skeindb/testing").testMember();
        await server.client.kv.put("a", "1").finally(() => server.close());
      });`,
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(path.join(project, name), text);
  const jest = ["node_modules/jest/bin/jest.js", "--runInBand", "--testTimeout=300000"];
  await output(project, [process.execPath, ...jest, "--env=jsdom", ...Object.keys(files)]);
}

async function useDenoTest(sharedDir: string): Promise<void> {
  const project = await install(sharedDir);
  const text = `import assert from "node:assert/strict";
    import { testMember } from "skeindb/testing";
    Deno.test("refused", (t) => assert.rejects(testMember(t), /await using server/));
    Deno.test({ name: "the remedy", sanitizeOps: true, sanitizeResources: true }, async () => {
      await using server = await testMember();
      await server.client.kv.put("a", "1");
    });`;
  writeFileSync(path.join(project, "deno.test.mjs"), text);
  const deno = path.join(project, COMMANDS.Deno[0]!);
  await output(project, [deno, "test", "--allow-all", "--no-check", "deno.test.mjs"]);
}

export const RUNTIME_SCENARIOS: readonly Scenario[] = [
  ...scenariosOf("Bun"),
  ...scenariosOf("Deno"),
  {
    name: "Deno.test: its context is refused with a remedy, and that works",
    run: ({ sharedDir }) => useDenoTest(sharedDir),
  },
  {
    name: "jsdom: the packages name the remedy, and it works",
    run: ({ sharedDir }) => useJsdom(sharedDir),
  },
];
