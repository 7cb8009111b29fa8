import assert from "node:assert/strict";
import { buildConsole } from "../../console/build.ts";
import type { LongOptions, LongResult } from "../../scripts/test/long.ts";
import { CLUSTER_SCENARIOS } from "./cluster-scenarios.ts";
import { type Deployment, DEPLOYMENTS, ETCD_SCENARIOS } from "./deployments.ts";
import { INSIGHT_SCENARIOS } from "./insight-scenarios.ts";
import { KEY_SCENARIOS } from "./key-scenarios.ts";
import { EDITOR_SCENARIOS } from "./editor-scenarios.ts";
import { KUBERNETES_SCENARIOS } from "./kubernetes-scenarios.ts";
import { OPERATOR_SCENARIOS } from "./operator-scenarios.ts";
import { UNDO_SCENARIOS } from "./undo-scenarios.ts";
import { SAFETY_SCENARIOS } from "./safety-scenarios.ts";
import { SCREEN_SCENARIOS } from "./screen-scenarios.ts";
import { TRUTH_SCENARIOS } from "./truth-scenarios.ts";
import {
  confirm,
  eventually,
  go,
  launchChromium,
  logIn,
  PASSWORD,
  press,
  type Scenario,
  see,
  World,
} from "./world.ts";

/** All that the browser loads for the first view, compressed. */
const FIRST_VIEW_BYTES_MAX = 150_000;
/** Windows between a desktop and a phone, in px. 1100 is the narrowest with the side bar. */
const NARROW_WIDTHS = [1100, 1001, 800];
const SCENARIOS = [
  ...KEY_SCENARIOS,
  ...UNDO_SCENARIOS,
  ...EDITOR_SCENARIOS,
  ...SCREEN_SCENARIOS,
  ...KUBERNETES_SCENARIOS,
  ...TRUTH_SCENARIOS,
  ...INSIGHT_SCENARIOS,
  ...SAFETY_SCENARIOS,
  ...OPERATOR_SCENARIOS,
  ...CLUSTER_SCENARIOS,
];

/** Starts with an empty cluster, and leaves authentication enabled for all other scenarios. */
async function firstVisit(world: World): Promise<void> {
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
    await world.look(page, `empty-${view}`);
  }
  await page.keyboard.type("gu");
  await press(page, "Add user");
  await confirm(page, { Name: "root", Password: PASSWORD, Repeat: PASSWORD });
  await press(page, "Grant role");
  await page.getByRole("dialog").getByLabel("Role").selectOption("root");
  await confirm(page);
  await press(page, "Enable authentication");
  await confirm(page);
  await logIn(page, "root", "wrong");
  await see(page, "The user name or the password is wrong");
  await world.look(page, "login");
  await logIn(page, "root", PASSWORD);
  await see(page, "Add role");
  await page.reload();
  await press(page, "Log out");
  await page.getByLabel("Password").waitFor();
  assert.equal(await page.evaluate("Object.keys(sessionStorage).join()"), "skein.history");
}

async function firstViewSize(world: World): Promise<void> {
  const page = await world.open("overview");
  await see(page, "WAL sync");
  const bytes = await page.evaluate<number>(`performance.getEntries()
    .reduce((sum, { encodedBodySize = 0, initiatorType }) =>
      sum + (initiatorType === "fetch" ? 0 : encodedBodySize), 0)`);
  console.log(`the first view has ${bytes} bytes, compressed`);
  assert.ok(bytes > 0 && bytes <= FIRST_VIEW_BYTES_MAX);
}

const PORTABLE: readonly Scenario[] = [
  { name: "the size of the first view", isInCi: true, run: firstViewSize },
  ...SCENARIOS.filter(({ isPortable }) => isPortable),
];

/** Each deployment, and the scenarios that run there after its own. */
const PARTS: readonly (readonly [string, Deployment, readonly Scenario[]])[] = [
  ["secure", DEPLOYMENTS.secure, PORTABLE],
  ["kubernetes", DEPLOYMENTS.kubernetes, PORTABLE],
  ["older", (_, runAll) => runAll([]), ETCD_SCENARIOS],
  [
    "built-in",
    (world, runAll) => world.withMembers(() => firstVisit(world).then(() => runAll([]))),
    SCENARIOS,
  ],
];

/** Drives the console in Chromium. `--on` selects deployments, and `--only` scenarios. */
export async function run({ size, args }: LongOptions): Promise<LongResult> {
  const option = (name: string) => (args.includes(name) ? args[args.indexOf(name) + 1] : undefined);
  const isFull = size === "full";
  const only = new RegExp(option("--only") ?? "");
  const on = new RegExp(option("--on") ?? (isFull ? "" : "secure|built-in"));
  await buildConsole();
  await using browser = await launchChromium();
  const world = new World(browser);
  world.screenshots = option("--screenshots");
  if (isFull) world.widths = NARROW_WIDTHS;
  const result = { passed: 0, failed: 0, timedOut: 0 };
  const fail = (name: string, error: unknown): void => {
    result.failed += 1;
    if (error instanceof Error && error.name === "TimeoutError") result.timedOut += 1;
    console.log(`FAILED ${world.label}: ${name}\n`, error, world.problems.splice(0));
  };
  const runAll = async (scenarios: readonly Scenario[]): Promise<void> => {
    for (const scenario of scenarios) {
      if (!only.test(scenario.name) || !(isFull || scenario.isInCi)) continue;
      const startMs = performance.now();
      try {
        await scenario.run(world, isFull);
        assert.deepEqual(world.problems.splice(0), []);
        result.passed += 1;
        const seconds = Math.round((performance.now() - startMs) / 1000);
        console.log(`ok     ${world.label}: ${scenario.name} (${seconds} s)`);
      } catch (error) {
        fail(scenario.name, error);
        const page = browser.contexts().at(-1)?.pages()[0];
        console.log(
          "The page shows:",
          await page?.evaluate("document.body.innerText.slice(0, 900)"),
        );
      }
      await world.closePages();
    }
  };
  for (const [label, deployment, shared] of PARTS) {
    if (!on.test(label)) continue;
    world.label = label;
    // In CI, the portable scenarios run only in the first deployment.
    const rest = shared.filter(({ isPortable }) => isFull || label === "secure" || !isPortable);
    await deployment(world, (own) => runAll([...own, ...rest]), isFull).catch((error: unknown) =>
      fail("the deployment", error),
    );
  }
  return result;
}
