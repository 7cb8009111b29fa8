import assert from "node:assert/strict";
import { buildConsole } from "../../console/build.ts";
import type { LongOptions, LongResult } from "../../scripts/test/long.ts";
import { CLUSTER_SCENARIOS } from "./cluster-scenarios.ts";
import { INSIGHT_SCENARIOS } from "./insight-scenarios.ts";
import { KEY_SCENARIOS } from "./key-scenarios.ts";
import { EDITOR_SCENARIOS } from "./editor-scenarios.ts";
import { KUBERNETES_SCENARIOS } from "./kubernetes-scenarios.ts";
import { UNDO_SCENARIOS } from "./undo-scenarios.ts";
import { SAFETY_SCENARIOS } from "./safety-scenarios.ts";
import { confirm, eventually, go, logIn, PASSWORD, press, see, World } from "./world.ts";

/** All files of the console together, compressed. */
const ASSET_BYTES_MAX = 150_000;
/** CI runs one in this many scenarios, because Chromium needs several CPU seconds for each. */
const CI_SHARE = 7;
const SCENARIOS = [
  ...KEY_SCENARIOS,
  ...UNDO_SCENARIOS,
  ...EDITOR_SCENARIOS,
  ...KUBERNETES_SCENARIOS,
  ...INSIGHT_SCENARIOS,
  ...SAFETY_SCENARIOS,
  ...CLUSTER_SCENARIOS,
];

/** Starts with an empty cluster, and leaves authentication enabled for all other scenarios. */
async function firstVisit(world: World, isFull: boolean): Promise<void> {
  await eventually(() => world.call("kv/range", { key: "AA==" }));
  const page = await world.open("keys", null);
  const empty = {
    keys: "No keys",
    leases: "No leases",
    locks: "No locks",
    services: "No services",
  };
  for (const [view, text] of Object.entries(empty)) {
    await go(page, view);
    await see(page, text);
    if (isFull) await world.look(page, `empty-${view}`);
  }
  await page.keyboard.type("gu");
  await press(page, "Add user");
  await confirm(page, { Name: "root", Password: PASSWORD });
  await press(page, "Grant role");
  await confirm(page);
  await press(page, "Enable authentication");
  await confirm(page);
  await logIn(page, "root", "wrong");
  await see(page, "authentication failed");
  await world.look(page, "login");
  await logIn(page, "root", PASSWORD);
  await see(page, "Add role");
  await page.reload();
  await press(page, "Log out");
  await page.getByLabel("Password").waitFor();
  assert.equal(await page.evaluate("sessionStorage.length"), 0);
}

/** Drives the console in Chromium against three real members. */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const option = (name: string) => (args.includes(name) ? args[args.indexOf(name) + 1] : undefined);
  const only = new RegExp(option("--only") ?? "");
  const isFull = size === "full";
  const scenarios = SCENARIOS.filter(
    ({ name, isAlwaysRun }, at) =>
      only.test(name) && (isFull || isAlwaysRun || (at + seed) % CI_SHARE === 0),
  );
  const bytes = await buildConsole();
  console.log(`assets: ${bytes} bytes compressed`);
  assert.ok(bytes <= ASSET_BYTES_MAX, "the console is too large");
  const world = await World.start();
  world.screenshots = option("--screenshots");
  let failed = 0;
  try {
    await firstVisit(world, isFull);
    for (const scenario of scenarios) {
      await world.closePages();
      const startMs = performance.now();
      try {
        await scenario.run(world, isFull);
        assert.deepEqual(world.problems.splice(0), []);
        console.log(
          `ok     ${scenario.name} (${Math.round((performance.now() - startMs) / 1000)} s)`,
        );
      } catch (error) {
        failed += 1;
        console.log(`FAILED ${scenario.name}\n`, error, world.problems.splice(0));
      }
    }
  } finally {
    await world.stop();
  }
  return { passed: 1 + scenarios.length - failed, failed };
}
