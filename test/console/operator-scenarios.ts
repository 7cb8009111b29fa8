/** The page's advice can be followed, its buttons do what they say, and old results look old. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { type Maker, ProcessCluster } from "../compat/cluster/processes.ts";
import {
  base64,
  confirm,
  eventually,
  go,
  MEMBER_FLAGS,
  press,
  type Scenario,
  see,
  submit,
  WAIT_MS,
  type World,
} from "./world.ts";

async function cancel(world: World): Promise<void> {
  const [id, hex] = await world.grant();
  const page = await world.open(`leases?id=${hex}`);
  const timeLeft = async () => Number((await world.call("lease/timetolive", { ID: id }))["TTL"]);
  await press(page, "Revoke");
  await page.keyboard.press("Escape");
  await page.getByRole("dialog").waitFor({ state: "detached" });
  assert.ok((await timeLeft()) > 0);

  const released = Promise.withResolvers<void>();
  await page.route("**/lease/revoke", (route) => released.promise.then(() => route.continue()));
  await press(page, "Revoke");
  await submit(page);
  await page.locator("[aria-busy=true]").waitFor();
  assert.ok(await page.getByRole("button", { name: "Cancel" }).isDisabled());
  for (let count = 0; count < 3; count++) await page.keyboard.press("Escape");
  await page.mouse.click(1, 1);
  await go(page, "keys");
  assert.ok(await page.getByText("This can no longer be cancelled").isVisible());
  released.resolve();
  await see(page, "Done");
  assert.equal(await timeLeft(), -1);
}

async function noRoleIsPreselected(world: World): Promise<void> {
  await world.call("auth/user/add", { name: "newcomer", options: { no_password: true } });
  const page = await world.open("access?name=newcomer");
  await press(page, "Grant role", "newcomer");
  assert.equal(await page.getByRole("dialog").getByLabel("Role").inputValue(), "");
  await see(page, "Grant role: newcomer");
  await world.call("auth/user/delete", { name: "newcomer" });
}

async function rolesAndRoot(world: World): Promise<void> {
  await world.addUser("starred", { key: base64("/x*") });
  const perm = { key: base64("/x"), range_end: base64("/y") };
  await world.call("auth/role/grant", { name: "starred", perm });
  const page = await world.open("access");
  await see(page, "starred");
  const row = page.getByRole("row").filter({ hasText: "starred" });
  const scopes = await row.locator(".permission .mono").allTextContents();
  assert.deepEqual(scopes.sort(), ["/x*", "/x* (one key)"]);
  await press(page, "Delete", "root");
  await submit(page);
  await see(page, "the user root and its role root must stay");
  await world.look(page, "root-stays");
}

async function leaseTimes(world: World): Promise<void> {
  await world.grant(650);
  const page = await world.open("leases", null);
  await see(page, "≥ 10 min");
  // Only the page's clock runs ahead, so the lease is like one that its client renews.
  const reread = page.waitForResponse("**/lease/timetolive");
  await page.evaluate(`const now = performance.now.bind(performance);
    void (performance.now = () => now() + 660_000)`);
  await reread;
  await page.waitForResponse("**/lease/leases");
  await see(page, /≥ (9|10) min/);
}

async function fullOnOnePage(world: World, cluster: ProcessCluster): Promise<void> {
  const page = await world.browser.newPage({ locale: "en-US" });
  page.setDefaultTimeout(WAIT_MS);
  await page.goto(`http://${cluster.members[0]!.endpoint}/console/#/operations`);
  for (const action of ["Compact", "Defragment"]) {
    await press(page, action);
    await confirm(page);
  }
  await go(page, "overview");
  await press(page, "Disarm alarm");
  await page.getByRole("dialog").getByText("Still at or near the quota: m1, m2.").waitFor();
  await world.look(page, "still-full");
  await page.close();
}

async function addMember(world: World): Promise<void> {
  const members = async () => (await world.call("cluster/member/list"))["members"] as object[];
  const before = await members();
  const page = await world.open("operations");
  await press(page, "Add member");
  await submit(page, { Name: "m0", Peer: "http://127.0.0.1:1" });
  await see(page, "A member named m0 already exists");
  if (before.length === 1) {
    await page.getByLabel("Add as a learner").uncheck();
    await submit(page, { Name: "second" });
    await see(page, "1 of 2 voters would be running");
    await world.look(page, "second-voter");
  }
  assert.deepEqual(await members(), before);
}

async function pause(world: World): Promise<void> {
  const page = await world.open("watch?prefix=paused/");
  await page.getByText("Live", { exact: true }).waitFor();
  const compactElsewhere = async (): Promise<void> => {
    await world.put("elsewhere", "1");
    const { revision } = (await world.put("elsewhere", "2")).header;
    await world.call("kv/compaction", { revision });
  };
  await compactElsewhere();
  await press(page, "Pause");
  await compactElsewhere();
  await press(page, "Resume");
  await world.put("paused/key", "arrived");
  await see(page, "arrived");
  assert.deepEqual(await page.getByRole("alert").allInnerTexts(), []);
}

async function oldSizes(world: World): Promise<void> {
  await world.put("sized/first", "x".repeat(50_000));
  const page = await world.open("insight?prefix=sized/");
  const card = page.locator(".card", { hasText: "Largest prefixes" });
  await card.getByText("sized/first").waitFor();
  await world.put("sized/second", "v");
  await card.getByText("May be out of date").waitFor();
  await go(page, "overview");
  const largest = page.locator(".card", { hasText: "Largest keys" });
  await largest.waitFor();
  // Without a new examination, nothing is measured again.
  await page.route(/console\/facts$|members\/statuses$/, () => {});
  await world.put("sized/third", "x".repeat(60_000));
  await page.locator(".space").getByText("May be out of date").waitFor();
  await world.look(page, "old-space");
}

function serverStops(world: World): Promise<void> {
  return world.withOwnMember(async (cluster) => {
    const overview = await world.open("overview", null);
    const leader = overview.getByRole("row").getByText("Leader", { exact: true });
    await leader.waitFor();
    const page = await world.open("watch", null);
    await page.getByText("Live", { exact: true }).waitFor();
    await world.put("last", "words");
    await see(page, "words");
    // Some proxies answer for a member that is gone.
    await page.route("**/v3/watch", (route) => route.fulfill({ status: 502, body: "Bad Gateway" }));
    await cluster.end(world.home, "SIGTERM");
    await see(page, "Disconnected");
    assert.ok(await page.getByText("words").isVisible());
    await see(overview, "Disconnected");
    assert.equal(await leader.count(), 0);
    await world.look(overview, "member-stopped");
  });
}

/** `skeinctl console` knows only one of three members. */
async function fullThenDown(world: World, maker: Maker): Promise<void> {
  const flags = [...MEMBER_FLAGS, `--quota-backend-bytes=${4 * 2 ** 20}`];
  const cluster = await ProcessCluster.start([maker, maker, maker], { flags });
  const [first, second] = cluster.members;
  const value = () => base64(randomBytes(100_000));
  const check = async (): Promise<void> => {
    await eventually(() => world.put("full", "v"));
    await assert.rejects(async () => {
      for (let count = 0; count < 1000; count++) await world.put("full", value());
    }, /database space exceeded/);
    const { members } = await world.call("cluster/member/list");
    for (const { ID: memberID } of members as { ID: string }[])
      await world.call("maintenance/alarm", { action: "ACTIVATE", alarm: "NOSPACE", memberID });
    if (maker === "skein") await fullOnOnePage(world, cluster);
    const page = await world.open("operations");
    for (const action of maker === "skein" ? ["Defragment"] : ["Compact", "Defragment"]) {
      await press(page, action);
      await confirm(page);
    }
    for (const { id, endpoint } of cluster.members) {
      const reply = await fetch(`http://${endpoint}/v3/maintenance/status`, { method: "POST" });
      const { dbSize } = (await reply.json()) as { dbSize: string };
      assert.ok(Number(dbSize) < 3 * 2 ** 20, `${id} has ${dbSize} bytes`);
    }
    await go(page, "overview");
    await press(page, "Disarm alarm");
    await confirm(page);
    await world.put("full", "accepted again");

    await cluster.end(first!, "SIGKILL");
    const row = (text: string) => page.getByRole("row").filter({ hasText: text });
    await row(first!.endpoint).getByText("Unreachable").waitFor();
    await page.getByRole("row").getByText("Leader", { exact: true }).waitFor();
    await see(page, "m0 is down");
    assert.ok(!(await page.locator("aside").innerText()).includes(first!.endpoint));
    await world.look(page, `failover-${maker}`);
    await go(page, "operations");
    await press(page, "Remove", second!.endpoint);
    await submit(page, { Type: second!.id });
    await see(page, "1 of 2 voters would be running");
    await press(page, "Cancel");
    await press(page, "Edit", second!.endpoint);
    await see(page, "A wrong URL can cost the cluster its quorum");
    await press(page, "Cancel");
    await press(page, "Defragment");
    await submit(page);
    await see(page, "Not defragmented: m0.");
    await world.look(page, `defragment-${maker}`);
  };
  try {
    await eventually(() => world.call("kv/range", { key: "AA==" }, first));
    await world.through({ endpoints: [first!.endpoint] }, check, "--command-timeout=5s");
  } finally {
    await cluster.stop();
  }
}

export const OPERATOR_SCENARIOS: readonly Scenario[] = [
  { name: "Cancel is offered only while it cancels", isPortable: true, isInCi: true, run: cancel },
  { name: "no role is preselected", isPortable: true, isInCi: true, run: noRoleIsPreselected },
  { name: "a name in use, and a second voter", isPortable: true, isInCi: true, run: addMember },
  { name: "a key with a star, and the user root", isInCi: true, run: rolesAndRoot },
  {
    name: "the time of a lease is a lower bound, and follows renewals",
    run: (world) => world.withOwnMember(() => leaseTimes(world)),
  },
  { name: "a pause loses nothing to a compaction", run: pause },
  { name: "old sizes are marked", run: oldSizes },
  { name: "a member stops: events stay, roles go", run: serverStops },
  ...(["skein", "etcd"] as const).map((maker): Scenario => ({
    name: `three members of ${maker}: clear NOSPACE, then fail over`,
    run: (world) => fullThenDown(world, maker),
  })),
];
