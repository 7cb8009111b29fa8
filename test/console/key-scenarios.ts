import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import type { Page } from "playwright-core";
import {
  base64,
  confirm,
  downloaded,
  eventually,
  go,
  press,
  type Scenario,
  see,
  submit,
  type World,
} from "./world.ts";

function item(page: Page, name: string) {
  return page.getByRole("treeitem").filter({ has: page.getByText(name, { exact: true }) });
}

function config(replicas: number, level: string): string {
  const limits = { requestsPerSecond: 250, burst: 500 };
  return JSON.stringify({
    image: "shop/checkout:4.12",
    replicas,
    logLevel: level,
    limits,
    regions: ["eu-west", "ap-east"],
  });
}

/** A protobuf field of less than 128 bytes. */
function field(number: number, content: string): string {
  return String.fromCharCode(number * 8 + 2, content.length) + content;
}

async function browseAndEdit(world: World): Promise<void> {
  const key = "config/shop/checkout";
  await world.putAll([
    "config/shop/cart",
    "config/shop/search",
    "config/billing/rates",
    "flags/dark-mode",
    "flags/new-search",
    "maintenance",
  ]);
  const [lease] = await world.grant();
  await world.put(key, config(2, "debug"), lease);
  const page = await world.open("keys");
  for (const name of ["config/", "shop/", "checkout"]) await item(page, name).click();
  await see(page, '"debug"');
  await world.put(key, config(3, "info"), lease);
  await world.put("config/shop/payments", "v");
  await see(page, '"info"');
  await item(page, "payments").waitFor();
  await item(page, "config/").getByText("5").waitFor();
  await world.look(page, "keys");
  await press(page, "YAML");
  await see(page, /logLevel: info/);

  await press(page, "Edit");
  await page.getByLabel("Value", { exact: true }).fill(config(6, "info"));
  await world.put(key, config(3, "warn"), lease);
  await press(page, "Save");
  await see(page, "Conflict: nothing was saved");
  assert.equal(await world.get(key), config(3, "warn"));
  await world.look(page, "conflict");
  await press(page, "Overwrite");
  await see(page, /Saved/);
  const { kvs } = await world.call("kv/range", { key: base64(key) });
  assert.equal(kvs![0]!.value, base64(config(6, "info")));
  assert.equal(kvs![0]!.lease, lease);

  await see(page, /"replicas": 6/);
  await press(page, "History");
  await page.locator("del").getByText('"replicas": 3').waitFor();
  await page.getByLabel("From version 1").check();
  await page.locator("del").getByText('"replicas": 2').waitFor();
  await page.locator("ins").getByText('"replicas": 6').waitFor();
  await world.look(page, "history");

  await press(page, "Delete");
  await world.put(key, "newer");
  await submit(page);
  await see(page, "Nothing was deleted");
  assert.equal(await world.get(key), "newer");
  await page.getByRole("dialog").locator("ins").getByText("newer").waitFor();
  await confirm(page);
  assert.equal(await world.get(key), undefined);
}

async function createAndDelete(world: World): Promise<void> {
  const pod = field(1, field(1, "web-0") + field(3, "shop"));
  await world.put(
    "/registry/pods/shop/web-0",
    `k8s\0${field(1, field(1, "v1") + field(2, "Pod"))}${field(2, pod)}`,
  );
  const page = await world.open("keys?key=/registry/pods/shop/web-0");
  await see(page, "Kubernetes Pod");
  await page.getByText("shop/web-0", { exact: true }).waitFor();
  await world.look(page, "kubernetes");
  await press(page, "New key");
  await page.getByLabel("Key", { exact: true }).and(page.locator(":focus")).fill("made/a\\xff");
  await page.getByLabel("as a byte").check();
  await press(page, "Hex");
  await page.getByLabel("Value", { exact: true }).fill("00 fe");
  await press(page, "Save");
  await see(page, "000000 00 fe");
  const key = Buffer.from("made/a\xff", "latin1");
  assert.equal(await world.get(key), "\0\xfe");
  await press(page, "Delete");
  await confirm(page);
  await see(page, "This key does not exist");

  await world.putAll(["made/b", "made/c", "made0"]);
  await go(page, "keys");
  await page.keyboard.type("/made/");
  await item(page, "made/c").waitFor();
  for (const name of ["Tab", "Tab", "Tab", "ArrowDown", "Enter"]) await page.keyboard.press(name);
  await page.getByRole("heading", { name: "made/c" }).waitFor();
  await page.goBack();
  await press(page, "Delete prefix");
  await see(page, "2 keys under made/ will be lost");
  await world.look(page, "delete-prefix");
  await world.put("made/d", "v");
  await submit(page, { Type: "made/" });
  await see(page, "3 keys under made/ will be lost");
  assert.equal(await world.get("made/b"), "v");
  await world.look(page, "delete-prefix-conflict");
  await confirm(page, { Type: "made/" });
  assert.equal(await world.get("made/b"), undefined);
  assert.equal(await world.get("made0"), "v");
}

async function exportAndImport(world: World): Promise<void> {
  await world.putAll(Array.from({ length: 450 }, (_, at) => `from/${at}`));
  await world.put(Buffer.from("from/\xff", "latin1"), Buffer.from([0, 255]));
  await world.put("to/7", "kept");
  const page = await world.open("keys?prefix=from/");
  await press(page, "Export");
  const file = await downloaded(page);
  assert.ok(readFileSync(file, "utf8").includes('\n{"key":"from/7","value":"v"}\n'));
  for (const overwrites of [false, true]) {
    await press(page, "Import");
    await page.getByLabel("File", { exact: true }).setInputFiles(file);
    await page.getByLabel("Overwrite").setChecked(overwrites);
    await submit(page, { "New prefix": "to/" });
    await see(page, overwrites ? "To overwrite (1)" : "To create (450)");
    await page.getByRole("cell", { name: "to/7", exact: true }).waitFor();
    assert.equal(await world.get("to/7"), "kept");
    await world.look(page, "import-preview");
    await submit(page);
    await see(page, overwrites ? "Wrote 1 key, left out 0" : "Wrote 450 keys, left out 1");
    if (!overwrites) await page.keyboard.press("Escape");
    assert.equal(await world.get("to/7"), overwrites ? "v" : "kept");
  }
  assert.equal(await world.get(Buffer.from("to/\xff", "latin1")), "\0\xff");

  const choose = async (contents: object): Promise<void> => {
    const buffer = Buffer.from(JSON.stringify(contents));
    await press(page, "Import");
    const chosen = { name: "a.json", mimeType: "text/plain", buffer };
    await page.getByLabel("File", { exact: true }).setInputFiles(chosen);
  };
  await choose({ kvs: [{ key: "app/name", value: "shop" }] });
  await submit(page);
  await see(page, "file is ambiguous");
  await page.keyboard.press("Escape");
  await choose({ kvs: [{ key: btoa("staging/name"), mod_revision: 2, value: btoa("shop") }] });
  await submit(page, { "New prefix": "prod/" });
  await page.getByRole("row", { name: "prod/name shop" }).waitFor();
  assert.equal(await world.get("prod/name"), undefined);
}

async function paging(world: World, isFull: boolean): Promise<void> {
  const count = (await world.manyKeys(isFull)).length;
  const name = (at: number): string => String(at).padStart(6, "0");
  const page = await world.open("keys?prefix=many");
  await item(page, "many/").getByText(count.toLocaleString("en")).waitFor();
  await page.evaluate(`setInterval(() => (document.querySelector(".tree").scrollTop = 1e9), 20)`);
  await eventually(async () => {
    const shown = await page.getByRole("treeitem").allTextContents();
    assert.ok(shown.length < 100, "only rows in view are drawn");
    // Extends the time limit while the tree makes progress.
    for (let last = ""; last !== shown.at(-2);) {
      last = shown.at(-2)!;
      await page.waitForTimeout(3000);
      shown.splice(0, Infinity, ...(await page.getByRole("treeitem").allTextContents()));
    }
    assert.equal(shown.at(-1), name(count - 1));
  });
  // One row for the folder and one for each key: none is missing or repeated.
  const last = item(page, name(count - 1));
  assert.equal(await last.getAttribute("id"), `row-${count}`);
  await world.put("many/z", "v");
  await item(page, "z").waitFor();
  await world.call("kv/deleterange", { key: base64("many/z") });
  await item(page, "z").waitFor({ state: "detached" });
}

async function watchFeed(world: World): Promise<void> {
  const page = await world.open("watch?prefix=jobs/");
  await page.getByText("Live", { exact: true }).waitFor();
  await world.put("jobs/1", '{"state":"queued"}');
  await world.put("other", "unseen");
  await see(page, "queued");
  await press(page, "Pause");
  await world.put("jobs/1", '{"state":"running"}');
  await world.call("kv/deleterange", { key: base64("jobs/1") });
  await press(page, "Resume");
  await see(page, "3 events so far");
  assert.deepEqual(await page.locator("td .badge").allTextContents(), [
    "Deleted",
    "Updated",
    "Created",
  ]);
  await world.look(page, "watch");

  const closed = page.waitForEvent("requestfailed", (request) => request.url().endsWith("/watch"));
  await page.evaluate(`Object.defineProperty(document, "hidden", { value: true });
    document.dispatchEvent(new Event("visibilitychange"))`);
  await closed;
}

async function leasesLocksServices(world: World): Promise<void> {
  const [first, firstHex] = await world.grant(900);
  const [second, secondHex] = await world.grant(600);
  await world.call("lock/lock", { name: base64("locks/migration"), lease: first });
  await world.put(`locks/migration/${secondHex}`, "", second);
  await world.call("election/campaign", {
    name: base64("scheduler"),
    lease: second,
    value: base64("node-b"),
  });
  const instance = (Addr: string) => JSON.stringify({ Op: 0, Addr, Metadata: { zone: "eu-west" } });
  await world.put("services/cart/a", instance("10.0.1.4:8080"), first);
  await world.put("services/cart/b", instance("10.0.1.5:8080"));
  await world.put("grpc/search/a", instance("10.0.2.9:9000"), second);
  const page = await world.open("services");
  for (const text of ["2 instances", "10.0.2.9:9000"]) await see(page, text);
  await world.look(page, "services");
  await go(page, "locks");
  const row = (state: string, lease: string) =>
    page.getByRole("row").filter({ hasText: state }).filter({ hasText: lease });
  await row("Waiter 1", secondHex).waitFor();
  await row("node-b", secondHex).getByText("Leader").waitFor();
  await world.look(page, "locks");
  await row("Holder", firstHex).getByRole("link").click();
  await page.getByRole("searchbox").fill("");
  await see(page, "grpc/search/a");
  await world.look(page, "leases");
  await press(page, "Revoke", firstHex);
  await see(page, "This deletes 2 keys");
  await confirm(page);
  assert.equal(await world.get("services/cart/a"), undefined);
  await go(page, "locks");
  await row("Holder", secondHex).waitFor();
}

export const KEY_SCENARIOS: readonly Scenario[] = [
  {
    name: "browse, see a change, edit with a conflict, read history",
    isPortable: true,
    isInCi: true,
    run: browseAndEdit,
  },
  { name: "create and delete, by keyboard too", isPortable: true, run: createAndDelete },
  { name: "export and import", isPortable: true, run: exportAndImport },
  { name: "watch feed", isPortable: true, run: watchFeed },
  { name: "leases, locks and services", isPortable: true, run: leasesLocksServices },
  { name: "paging through many keys", run: paging },
];
