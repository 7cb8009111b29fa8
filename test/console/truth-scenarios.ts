/** Views must not say more than they know. */
import assert from "node:assert/strict";
import type { Locator, Page } from "playwright-core";
import { Election, Mutex, ReadWriteLock, Registry, Semaphore } from "../../src/client/index.ts";
import { startConsul } from "../compat/consul/servers.ts";
import type { Maker } from "../compat/cluster/processes.ts";
import { Clinic } from "../integration/doctor/clinic.ts";
import { changeValue } from "../integration/doctor/divergence.ts";
import { hideLatency } from "./latency.ts";
import {
  base64,
  confirm,
  eventually,
  go,
  press,
  type Scenario,
  see,
  VIEWS,
  type World,
} from "./world.ts";

function card(page: Page, name: string): Locator {
  return page.locator(".card").filter({ has: page.getByRole("heading", { name, exact: true }) });
}

function seeBadges(page: Page, name: string, ...badges: string[]): Promise<void> {
  return eventually(async () =>
    assert.deepEqual(await card(page, name).locator(".badge").allTextContents(), badges),
  );
}

/** The calls of the page during three heartbeats, without those. */
async function idleCalls(page: Page): Promise<string[]> {
  const heartbeat = () => page.waitForResponse("**/maintenance/status");
  const paths = new Set<string>();
  await heartbeat();
  page.on("request", (request) => paths.add(request.url().replace(/.*\/v3\//, "")));
  for (let count = 0; count < 3; count++) await heartbeat();
  // Under skeinctl, each call is preceded by a check that the server is still the same.
  const heartbeats = /maintenance\/status|lease\/leases|console\/server$/;
  return [...paths].filter((path) => !heartbeats.test(path));
}

async function recipes(world: World): Promise<void> {
  await using client = world.connect();
  // With the lowest ids they fill the first page, whatever leases an API server grants meanwhile.
  const ids = Array.from({ length: 150 }, (_, at) => String(at + 1));
  await Promise.all(ids.map((ID) => world.call("lease/grant", { ID, TTL: 3600 })));
  await Promise.all(ids.map((id) => world.put(`cache/item-${id}`, "v", id)));
  const lock = await new Mutex(client, "q/deploy").lock();
  const uploads = new Semaphore(client, "q/uploads", 2);
  const permit = await uploads.acquire();
  await uploads.acquire();
  await new Election(client, "q/cron").campaign("node-a");
  await new Election(client, "q/numbered").campaign("2");
  for (const name of ["q/jobs", "q/jobs/nightly", "q/db/write"])
    await new Mutex(client, name).lock();
  const page = await world.open("locks");
  for (const name of ["q/jobs", "q/jobs/nightly", "q/db/write"])
    await seeBadges(page, name, "Lock", "Holder");
  await seeBadges(page, "q/deploy", "Lock", "Holder");
  const waiter = uploads.acquire();
  for (let count = 0; count < 2; count++) await new ReadWriteLock(client, "q/catalog").readLock();
  await seeBadges(page, "q/uploads", "Semaphore", "Holder", "Holder", "Waiter 1");
  await seeBadges(page, "q/cron", "Election", "Leader");
  await seeBadges(page, "q/numbered", "Unknown", "Unknown");
  await seeBadges(page, "q/catalog", "Read-write lock", "Holder", "Holder");
  await world.look(page, "recipes");
  await Promise.all([permit.unlock(), waiter, lock.unlock()]);
  await seeBadges(page, "q/uploads", "Semaphore", "Holder", "Holder");
  await card(page, "q/deploy").waitFor({ state: "detached" });
  assert.deepEqual(await idleCalls(page), []);
  // This prefix leaves out the writers, which could be ahead.
  await go(page, "locks?prefix=q/catalog/read/");
  await seeBadges(page, "q/catalog", "Read-write lock", "Unknown", "Unknown");

  await go(page, "leases");
  await see(page, "cache/");
  await world.put("attached/later", "v", "1");
  await see(page, "attached/later");
  assert.deepEqual(await idleCalls(page), []);
  await Promise.all(ids.map((ID) => world.call("lease/revoke", { ID })));
}

function consulInstances(world: World): Promise<void> {
  return world.withOwnMember(async () => {
    using agent = await startConsul([world.home.endpoint]);
    await using client = world.connect();
    await new Registry(client).register("shop", { address: "10.0.3.7:80" });
    const register = (fields: object) =>
      agent.http.ok("PUT agent/service/register", { Name: "shop", ...fields });
    await register({ ID: "up", Port: 80, Tags: ["v1"] });
    await register({ ID: "down", Port: 1, Check: { TCP: "127.0.0.1:1", Interval: "1s" } });
    const page = await world.open("services", null);
    const states = ["Registered", "Failing", "Consul", "Registered", "Consul"];
    await seeBadges(page, "services/shop", "1 failing", "3 instances", ...states);
    await page.getByText("ECONNREFUSED").waitFor();
    await world.look(page, "services-consul");
  });
}

async function failingInstance(world: World): Promise<void> {
  await using client = world.connect();
  let check = (): unknown => true;
  await using _ = await new Registry(client).register("pay", {
    address: "10.0.3.7:443",
    check: () => check(),
    checkIntervalMs: 200,
    onError: () => {},
  });
  const page = await world.open("services");
  await seeBadges(page, "services/pay", "1 instance", "Registered");
  check = () => Promise.reject(new Error("fetch failed", { cause: new Error("ECONNREFUSED") }));
  await seeBadges(page, "services/pay", "1 failing", "1 instance", "Failing");
  await see(page, "fetch failed: ECONNREFUSED");
  await world.look(page, "services-failing");
  check = () => true;
  await seeBadges(page, "services/pay", "1 instance", "Registered");
  assert.deepEqual(await idleCalls(page), []);
}

const CLAIMS =
  /No (keys|leases|locks|services|users|roles|requests)|Waiting for events|All members answer/;

async function assertErrorShown(page: Page, address: string, error: RegExp): Promise<void> {
  await go(page, address);
  await see(page, error);
  assert.doesNotMatch(await page.locator("main").innerText(), CLAIMS, address);
}

/** Every view with every kind of failure, and with users that may read little or nothing. */
async function errors(world: World): Promise<void> {
  const page = await world.open("none");
  const failures = [
    [{ status: 403, body: '{"code":7,"message":"denied"}' }, /Permission denied/],
    [{ status: 429, body: '{"code":8,"message":"too many"}' }, /too many/],
    [{ status: 502, body: "Bad Gateway" }, /Bad Gateway/],
    [null, /does not respond/],
  ] as const;
  for (const [reply, error] of failures) {
    await page.route(/\/v3\/(?!maintenance\/status)/, (route) =>
      reply === null ? route.abort() : route.fulfill(reply),
    );
    for (const view of VIEWS) await assertErrorShown(page, view, error);
  }
  await world.addUser("nobody");
  await world.addUser("little", { key: base64("own/"), range_end: base64("own0") });
  for (const [user, query] of [
    ["nobody", ""],
    ["little", "?prefix=services/"],
  ]) {
    const limited = await world.open("none", user);
    for (const view of ["keys", "watch", "locks"])
      await assertErrorShown(limited, view + query, /Permission denied/);
    await assertErrorShown(limited, "services", /Permission denied/);
  }
}

/** Skein's built-in console, or `skeinctl console` with etcd, finds one value that differs. */
async function hashes(world: World, maker: Maker): Promise<void> {
  const flags = maker === "skein" ? ["--self-repair=false"] : [];
  await using clinic = await Clinic.start([maker, maker, maker], { flags });
  const check = async (): Promise<void> => {
    const page = await world.open("overview", null);
    await hideLatency(page);
    const compare = async (): Promise<void> => {
      await see(page, /^3 \/ 3$/);
      await press(page, "Compare hashes");
      await confirm(page);
    };
    await see(page, "The members' data has not been compared.");
    await compare();
    await see(page, "the hashes of m0, m1, m2 were equal at revision 1.");
    await changeValue(clinic, 1);
    await page.reload();
    await compare();
    await see(page, "the hashes of m0, m1, m2 were not all equal");
    await see(page, "The data of m1 differs from the majority's: it has another hash");
    await page.locator(".badge.bad").getByText("Needs attention").waitFor();
    await world.look(page, `hashes-${maker}`);
    await world.closePages();
  };
  const { home } = world;
  world.home = clinic.member(0);
  try {
    if (maker === "skein") await check();
    else await world.through({ endpoints: [world.home.endpoint] }, check, "--read-only");
  } finally {
    world.home = home;
  }
}

export const TRUTH_SCENARIOS: readonly Scenario[] = [
  {
    name: "recipes are told apart among 150 leases, without polling",
    isPortable: true,
    run: recipes,
  },
  { name: "instances of skein consul", run: consulInstances },
  { name: "a failing instance says why", isPortable: true, run: failingInstance },
  { name: "an error is never an empty list", run: errors },
  ...(["skein", "etcd-3.5"] as const).map((maker): Scenario => ({
    name: `the hashes show that members of ${maker} differ in one value`,
    run: (world) => hashes(world, maker),
  })),
];
