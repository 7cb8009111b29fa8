import assert from "node:assert/strict";
import { once } from "node:events";
import { type IncomingMessage, request } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import type { Locator, Page } from "playwright-core";
import { base64, eventually, PASSWORD, type Scenario, see, type World } from "./world.ts";

/** Longer than the default of --warning-unary-request-duration. */
const STALL_MS = 500;
/** A few of these fill the socket buffers of a watcher that does not read. */
const LARGE_VALUE = "x".repeat(1_000_000);

function rows(page: Page, title: string): Locator {
  const heading = page.getByRole("heading", { name: title });
  return page.locator(".card").filter({ has: heading }).locator("tbody tr");
}

async function seeFirst(page: Page, title: string, pattern: RegExp): Promise<void> {
  await rows(page, title).first().filter({ hasText: pattern }).waitFor();
}

/** Adds a user that may read and write all keys, and returns the headers of its requests. */
async function newClient(world: World, name: string): Promise<Record<string, string>> {
  await world.addUser(name, { permType: "READWRITE", key: "AA==", range_end: "AA==" });
  const { token } = await world.call("auth/authenticate", { name, password: PASSWORD });
  return { authorization: token as string };
}

/** One request in five writes the hot key. Root sends the others, so it is the busiest client. */
async function hotKey(world: World, isFull: boolean): Promise<void> {
  const keys = await world.manyKeys(isFull);
  const hot = keys[1234]!;
  const headers = await newClient(world, "hammer");
  const page = await world.open("insight");
  const body = JSON.stringify({ key: base64(hot), value: base64("v") });
  const stop = new AbortController();
  const load = async (): Promise<void> => {
    for (let at = 0; !stop.signal.aborted;) {
      const put = fetch(`${world.origin}/v3/kv/put`, { method: "POST", headers, body });
      const reads = Array.from({ length: 4 }, () => world.get(keys[(at++ * 7919) % keys.length]!));
      await Promise.all([put.then((response) => response.text()), ...reads]);
    }
  };
  const check = async (): Promise<void> => {
    await seeFirst(page, "Busiest keys", new RegExp(`^${hot}hammer@127.0.0.1`));
    await seeFirst(page, "Busiest prefixes", /^many\/root@/);
    await seeFirst(page, "Busiest clients", /^root@/);
    await rows(page, "Busiest clients").filter({ hasText: "hammer@" }).getByText(hot).waitFor();
  };
  await Promise.all([load(), check().finally(() => stop.abort())]);
  await world.look(page, "insight");

  const largest = rows(page, "Largest prefixes");
  const count = keys.length.toLocaleString("en");
  await largest.filter({ hasText: count }).getByRole("link", { name: "many/" }).click();
  await seeFirst(page, "Largest prefixes", /^many\/\d{6}/);
  await rows(page, "Busiest keys").getByRole("link", { name: hot }).click();
  await page.getByRole("heading", { name: hot }).waitFor();

  const forbidden = await world.open("insight", "hammer");
  await see(forbidden, "The roles of hammer do not allow this");
}

async function slowAndLagging(world: World): Promise<void> {
  const headers = await newClient(world, "idler");
  const page = await world.open("insight");
  const watch = request(`${world.origin}/v3/watch`, { method: "POST", headers });
  watch.end(JSON.stringify({ create_request: { key: base64("lag/"), range_end: base64("lag0") } }));
  const [response] = (await once(watch, "response")) as [IncomingMessage];
  response.on("error", () => {});
  try {
    await eventually(async () => {
      await world.put("lag/large", LARGE_VALUE);
      assert.ok((await world.call("skein/insight/activity"))["lagging_watchers"]);
    });
    await seeFirst(page, "Lagging watchers", /^lag\/\*idler@/);

    const others = world.cluster.members.filter((member) => member !== world.home);
    await eventually(async () => {
      // Without a quorum the write must wait. It may fail if the pause causes an election.
      for (const { child } of others) child?.kill("SIGSTOP");
      const put = world.put("stalled", "v").catch(() => {});
      await sleep(STALL_MS);
      for (const { child } of others) child?.kill("SIGCONT");
      await put;
      assert.match(
        JSON.stringify(await world.call("skein/insight/activity")),
        /KV\/Put","key":"c3Rh/,
      );
    });
    await rows(page, "Slow requests")
      .filter({ hasText: /KV\/Put.*stalledroot@/ })
      .first()
      .waitFor();
    await rows(page, "Lagging watchers").first().scrollIntoViewIfNeeded();
    await world.look(page, "insight-slow");
  } finally {
    watch.destroy();
  }
}

export const INSIGHT_SCENARIOS: readonly Scenario[] = [
  { name: "insight names the hot key and its client", run: hotKey },
  { name: "insight shows a slow request and a lagging watcher", run: slowAndLagging },
];
