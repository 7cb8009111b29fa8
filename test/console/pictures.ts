/**
 * `node test/console/pictures.ts DIR` saves every view of a healthy cluster under a light load,
 * also in Chinese and on a phone. The pictures in the docs come from it. Use an idle machine.
 */
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { buildConsole } from "../../console/build.ts";
import { Client, Election, Mutex, Registry, Semaphore } from "../../src/client/index.ts";
import { ProcessCluster } from "../compat/cluster/processes.ts";
import { eventually, go, launchChromium, PASSWORD, press, VIEWS, World } from "./world.ts";

/** The load runs for this long before the browser starts, to fill the charts. */
const HISTORY_MS = 90_000;
const SETTLE_MS = 1500;
const APPS = ["checkout", "gateway", "inventory", "search"];
const QUERIES: Readonly<Record<string, string>> = {
  keys: "?key=config/checkout/settings&tab=history",
};
const SCREENS = [
  ["en", 1280],
  ["zh", 1280],
  ["zh", 390],
] as const;

async function fill(client: Client): Promise<void> {
  const { kv, auth } = client;
  const registry = new Registry(client);
  for (const [at, app] of APPS.entries()) {
    for (const version of [1, 2, 3]) {
      const database = { host: `${app}-db.internal`, poolSize: 10 * version };
      const settings = { logLevel: "info", timeoutMs: 500 * version, retries: 3, database };
      await kv.put(`config/${app}/settings`, JSON.stringify(settings, null, 2));
    }
    await kv.put(`config/${app}/limits`, "requestsPerSecond: 400\n");
    await kv.put(`flags/${app}-v2`, "true");
    for (const [host, zone] of ["eu-west-1a", "eu-west-1b"].entries()) {
      const check = () => ({ ok: at > 0 || host > 0, status: 503 });
      const options = { metadata: { zone }, ttl: 60, check, onError: () => {} };
      await registry.register(app, { ...options, address: `10.0.${at}.${11 + host}:8080` });
    }
    await registry.discover(app);
  }
  for (let order = 0; order < 1200; order++) await kv.put(`orders/${48_000 + order}`, "paid");
  await new Mutex(client, "locks/schema-migration").lock();
  await new Election(client, "leaders/scheduler").campaign("scheduler-2");
  for (let count = 0; count < 2; count++)
    await new Semaphore(client, "limits/exports", 3).acquire();
  for (const name of ["root", ...APPS]) {
    await auth.userAdd(name, PASSWORD);
    await auth.roleAdd(name);
    await auth.userGrantRole(name, name);
    await auth.roleGrantPermission(name, { type: "readwrite", key: "orders/", prefix: true });
    await auth.roleGrantPermission(name, { type: "read", key: `config/${name}/`, prefix: true });
  }
  await auth.enable();
}

async function load(endpoints: string[], app: string, signal: AbortSignal): Promise<void> {
  await using client = new Client({ endpoints, auth: { username: app, password: PASSWORD } });
  const rank = APPS.indexOf(app) + 1;
  for (let step = 0; !signal.aborted; step++) {
    await client.kv.get(`config/${app}/${step % 5 === 0 ? "limits" : "settings"}`);
    if (step % 4 === 0) await client.kv.put(`orders/${48_000 + ((step * rank) % 1250)}`, "shipped");
    await sleep(rank * (22 + 8 * Math.sin(performance.now() / (5000 * rank))));
  }
}

await buildConsole();
const cluster = await ProcessCluster.start(["skein", "skein", "skein"]);
const stop = new AbortController();
try {
  const endpoints = [cluster.members[0]!.endpoint];
  await using client = new Client({ endpoints, auth: { username: "root", password: PASSWORD } });
  await eventually(() => client.kv.get("ready"));
  await fill(client);
  const loads = APPS.map((app) => load(endpoints, app, stop.signal));
  await sleep(HISTORY_MS);
  await using browser = await launchChromium();
  const world = new World(browser);
  world.home = cluster.members[0]!;
  // This starts the sampling.
  await world.call("skein/insight/activity");
  const page = await world.open("overview");
  for (const [at, [language, width]] of SCREENS.entries()) {
    if (at === 1) await press(page, "中文");
    await page.setViewportSize({ width, height: width < 1280 ? 1400 : 920 });
    for (const view of VIEWS) {
      await go(page, view + (QUERIES[view] ?? ""));
      await sleep(SETTLE_MS);
      await page.screenshot({
        path: path.join(process.argv[2]!, `${language}-${width}-${view}.png`),
      });
    }
  }
  stop.abort();
  await Promise.all(loads);
} finally {
  await cluster.stop();
}
