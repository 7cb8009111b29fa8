import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import type { Page } from "playwright-core";
import { startConsole } from "./skeinctl.ts";
import {
  base64,
  confirm,
  eventually,
  go,
  logIn,
  PASSWORD,
  press,
  type Scenario,
  see,
  submit,
  WAIT_MS,
  type World,
} from "./world.ts";

const HTML = `<img src=x onerror="window.hacked=1"><script>window.hacked=1</script>`;
const MEGABYTE = 1024 * 1024;

async function hostileData(world: World): Promise<void> {
  await world.put(`odd/1${HTML.replaceAll("/", "")}`, HTML);
  await world.put(
    Buffer.from("odd/2\xff\xc3(\n\xe2\x80\xae", "latin1"),
    Buffer.from([0xc3, 0x28, 0]),
  );
  await world.put("odd/3", `${"x".repeat(MEGABYTE)}END`);
  await world.put(`odd/4${"k".repeat(MEGABYTE)}`, "long key");
  const page = await world.open("keys?prefix=odd/");
  const select = (text: string) => page.getByRole("treeitem").filter({ hasText: text }).click();
  const value = page.locator("pre.value");
  await select("<img src=x");
  assert.equal(await value.textContent(), HTML);
  await select(String.raw`odd/2\xff\xc3(\x0a\xe2\x80\xae`);
  await value.getByText("c3 28 00").waitFor();
  await world.look(page, "hostile");
  await select("odd/3");
  await press(page, "Only the start is shown. Show all");
  await eventually(async () => assert.equal((await value.textContent())?.length, MEGABYTE + 3));
  await select("odd/4");
  await see(page, "long key");
  assert.deepEqual(await page.evaluate("[window.hacked, document.images.length]"), [undefined, 1]);

  assert.deepEqual(world.problems, []);
  await assert.rejects(page.evaluate("document.body.innerHTML = '<b>'"), /TrustedHTML/);
  const other = `http://${world.cluster.members[1]!.endpoint}/version`;
  await assert.rejects(page.evaluate(`fetch("${other}")`), /Failed to fetch/);
  await page.close();
  world.problems.length = 0;
}

/** Lets the page write a key by POST and by WebSocket. Returns the WebSocket's response. */
async function attack(page: Page, endpoint: string): Promise<string> {
  const body = JSON.stringify(JSON.stringify({ key: base64("stolen") }));
  await page.evaluate(`fetch("http://${endpoint}/v3/kv/put",
    { method: "POST", mode: "no-cors", credentials: "include", body: ${body} }).catch(() => {})`);
  return page.evaluate<string>(`new Promise((resolve) => {
    const socket = new WebSocket("ws://${endpoint}/v3/kv/put");
    socket.onopen = () => socket.send(${body});
    socket.onmessage = ({ data }) => resolve(data);
    socket.onerror = () => resolve("refused");
  })`);
}

async function withoutAuthentication(world: World): Promise<void> {
  await world.withOwnMember(async () => {
    const page = await world.open("overview", null);
    // As after DNS rebinding, this name leads to the member.
    const rebound = world.home.endpoint.replace("127.0.0.1", "evil.example");
    await page.goto(`http://${rebound}/version`);
    for (const endpoint of [world.home.endpoint, rebound]) {
      assert.equal(await attack(page, endpoint), "refused");
    }
    assert.equal(await world.get("stolen"), undefined);
    await page.goto(`http://${rebound}/console/`);
    await see(page, "Add the origin to --cors");
  });
}

async function otherOrigin(world: World): Promise<void> {
  const server = createServer((_, response) => response.end("<!doctype html><title>x</title>"));
  await once(server.listen(0, "127.0.0.1"), "listening");
  try {
    const page = await world.open("overview");
    const { token } = await page.evaluate<{ token: string }>(
      `JSON.parse(sessionStorage["skein.login"])`,
    );
    assert.deepEqual(await page.context().cookies(), []);
    assert.ok(
      !(await page.evaluate<string>("location.href + JSON.stringify(localStorage)")).includes(
        token,
      ),
    );

    // The same tab, and the same site but for the port: the attacker's best position.
    await page.goto(`http://127.0.0.1:${(server.address() as AddressInfo).port}/`);
    const url = `${world.origin}/console/`;
    await page.evaluate(`new Promise((onload) => document.body.append(
      Object.assign(document.createElement("iframe"), { src: "${url}", onload })))`);
    assert.match(page.frames()[1]!.url(), /^chrome-error:/);
    // The console sets no cookie, but another application on this host may.
    await page.context().addCookies([{ name: "token", value: token, url: world.origin }]);
    assert.match(await attack(page, world.home.endpoint), /user name is empty/);
    assert.equal(await world.get("stolen"), undefined);
    await page.evaluate(`void (window.popup = open("${url}"))`);
    await eventually(async () => assert.ok(await page.evaluate("popup.closed"), "no handle"));
    world.problems.length = 0;
  } finally {
    server.close().closeAllConnections();
  }
}

// An open page must not log in again by itself: another local user may have taken over the port.
async function portTakenOver(world: World): Promise<void> {
  const page = await world.browser.newPage();
  const heard: string[] = [];
  const impostor = createServer((request, response) => {
    heard.push(`${request.method} ${request.headers.authorization}`);
    response.writeHead(401).end('{"code":16,"message":"etcdserver: invalid auth token"}');
  });
  try {
    {
      await using running = await startConsole(`--endpoints=${world.cluster.members[0]!.endpoint}`);
      await page.goto(`${running.base}/console/`);
      await logIn(page, "root", PASSWORD);
      await see(page, "All members answer");
    }
    impostor.listen(Number(new URL(page.url()).port), "127.0.0.1");
    await eventually(() => assert.ok(heard.length >= 3));
    assert.deepEqual(new Set(heard), new Set(["GET undefined"]));
    assert.equal(await page.evaluate("sessionStorage.length"), 0);
  } finally {
    impostor.close().closeAllConnections();
    await page.close();
  }
}

// A reload aborts the check that the server is still the same, which must not end the login.
async function reloadKeepsLogin(world: World): Promise<void> {
  await using running = await startConsole(`--endpoints=${world.cluster.members[0]!.endpoint}`);
  await using page = await world.browser.newPage({ locale: "en-US" });
  page.setDefaultTimeout(WAIT_MS);
  await page.goto(`${running.base}/console/`);
  await logIn(page, "root", PASSWORD);
  await see(page, "Members reachable");
  const held = Promise.withResolvers<unknown>();
  await page.route("**/console/server", (route) => held.resolve(route), { times: 1 });
  await held.promise;
  await page.reload();
  assert.ok(await page.evaluate(`"skein.login" in sessionStorage`));
  await see(page, "Members reachable");
}

async function permissions(world: World): Promise<void> {
  await world.putAll(["team/a/1", "team/a/2", "team/b/1"]);
  await world.addUser("ann");
  const admin = await world.open("access");
  const grant = async (access: string): Promise<void> => {
    await press(admin, "Grant permission", "ann");
    await admin.getByLabel("Access").selectOption(access);
    await confirm(admin, { Prefix: "team/a/" });
  };
  await grant("Read");
  await see(admin, "team/a/*");
  await world.look(admin, "access");

  const page = await world.open("keys", "ann");
  await page.getByRole("treeitem").last().getByText("2", { exact: true }).waitFor();
  await eventually(async () =>
    assert.deepEqual(await page.getByRole("treeitem").allTextContents(), [
      "team/2",
      "a/2",
      "1",
      "2",
    ]),
  );
  await page.getByRole("treeitem").last().click();
  await press(page, "Edit");
  await page.getByLabel("Value", { exact: true }).fill("changed");
  await press(page, "Save");
  await see(page, "etcdserver: permission denied");
  assert.equal(await world.get("team/a/2"), "v");
  await grant("Read and write");
  await press(page, "Save");
  await see(page, /Saved/);
  assert.equal(await world.get("team/a/2"), "changed");
  await go(page, "access");
  await see(page, "The roles of ann do not allow this");
  await world.look(page, "forbidden");

  await admin.locator(".permission", { hasText: "team/a/" }).getByLabel("Revoke").click();
  await confirm(admin);
  assert.equal((await world.call("auth/role/get", { role: "ann" }))["perm"], undefined);
  await press(admin, "Change password", "ann");
  await see(admin, "Change password: ann");
  await submit(admin, { Password: "other", Repeat: "otter" });
  await see(admin, "The passwords differ");
  await world.look(admin, "password");
  await confirm(admin, { Repeat: "other" });
  await see(page, "Your session has ended");
}

export const SAFETY_SCENARIOS: readonly Scenario[] = [
  { name: "HTML, invalid UTF-8 and a megabyte", run: hostileData },
  { name: "a page of another origin", isInCi: true, run: otherOrigin },
  { name: "another site and a member without authentication", run: withoutAuthentication },
  { name: "another user takes the port of skeinctl console", isInCi: true, run: portTakenOver },
  { name: "a reload keeps the login at skeinctl console", isInCi: true, run: reloadKeepsLogin },
  { name: "grant a permission; a read-only user is refused", run: permissions },
];
