// The page writes what it has shown, and shows a user nothing that another one has read.

import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { Client } from "../../src/client/index.ts";
import { ProcessCluster } from "../compat/cluster/processes.ts";
import { lookTwice } from "./undo-scenarios.ts";
import {
  base64,
  confirm,
  eventually,
  go,
  logIn,
  MEMBER_FLAGS,
  PASSWORD,
  press,
  type Scenario,
  see,
  submit,
  WAIT_MS,
  type World,
} from "./world.ts";

const ESCAPES = String.raw`Read \xNN as a byte`;

function editorOf(page: Page) {
  return page.getByLabel("Value", { exact: true });
}

/** Waits for the keys of the user app, and checks that nothing else is left, not even hidden. */
async function seeNoSecret(page: Page): Promise<void> {
  await page.getByRole("treeitem", { name: "color" }).waitFor();
  assert.equal(await page.evaluate("window.oldPage"), undefined, "the page was loaded again");
  assert.doesNotMatch(page.url() + (await page.content()), /payroll|draft/);
}

/** Starts a member of its own, because it needs passwords and a console without skeinctl. */
async function changeOfUser(world: World): Promise<void> {
  const flags = [...MEMBER_FLAGS, "--auto-tls", "--peer-auto-tls"];
  const cluster = await ProcessCluster.start(["skein"], { scheme: "https", flags });
  await using _ = { [Symbol.asyncDispose]: () => cluster.stop() };
  const origin = `https://${cluster.members[0]!.endpoint}`;
  const access = { endpoints: [origin], tls: { insecureSkipVerify: true }, timeoutMs: WAIT_MS };
  await using client = new Client(access);
  await eventually(() => client.kv.put("payroll/ann", "1"));
  await client.kv.put("app/color", "blue");
  for (const name of ["root", "app"]) {
    await client.auth.userAdd(name, PASSWORD);
    await client.auth.roleAdd(name);
    await client.auth.userGrantRole(name, name);
  }
  await client.auth.roleGrantPermission("app", { type: "readwrite", key: "app/", prefix: true });
  const page = await world.browser.newPage({ ignoreHTTPSErrors: true, locale: "en-US" });
  page.setDefaultTimeout(WAIT_MS);
  // A user who declines to leave must not keep the old page.
  page.on("dialog", (dialog) => void dialog.dismiss());
  const startDraft = async (): Promise<void> => {
    await go(page, "keys?key=payroll/ann");
    await press(page, "Edit");
    await editorOf(page).fill("draft");
    await page.evaluate("window.oldPage = true");
  };

  await page.goto(`${origin}/console/#/keys?find=payroll`);
  await startDraft();
  await client.auth.enable();
  await logIn(page, "app", PASSWORD);
  await seeNoSecret(page);
  await page.goBack();
  await seeNoSecret(page);

  await page.getByRole("treeitem", { name: "color" }).click();
  await press(page, "Log out");
  await page.getByLabel("Password").waitFor();
  assert.doesNotMatch(page.url(), /color/);
  await logIn(page, "root", PASSWORD);
  await page.getByRole("navigation").waitFor();
  await startDraft();
  await using root = new Client({ ...access, auth: { username: "root", password: PASSWORD } });
  await root.auth.userChangePassword("root", "second");
  await logIn(page, "root", "second");
  await editorOf(page).getByText("draft").waitFor();

  await using again = new Client({ ...access, auth: { username: "root", password: "second" } });
  await again.auth.userChangePassword("root", "third");
  await logIn(page, "app", PASSWORD);
  await seeNoSecret(page);
  await world.look(page, "other-user");
}

async function undoOfDeletion(world: World): Promise<void> {
  await world.putAll(Array.from({ length: 120 }, (_, at) => `a-old/${at}`));
  await world.put("a-old/5-earlier", "v");
  await world.call("kv/deleterange", { key: base64("a-old/5-earlier") });
  const { revision } = (await world.put("prod/db", "old")).header;
  await world.call("kv/deleterange", { key: base64("a-old/"), range_end: base64("a-old0") });
  for (const key of ["prod/db", "prod/order-1"]) await world.put(key, "new");

  const page = await world.open(`keys?tab=undo&to=${revision}`);
  await see(page, "120 to create, 1 to update, 1 to delete.");
  const listed = await page.locator(".changes summary").allTextContents();
  assert.deepEqual(listed.slice(0, 2), ["Update prod/db", "Delete prod/order-1"]);
  await see(page, "Create a-old/* 22 keys not listed");
  await lookTwice(world, page, "undo-store");
  await press(page, `Undo to revision ${revision}`);
  await submit(page, { Type: "yes" });
  await see(page, "The text does not match");
  await world.look(page, "undo-store-confirmation");
  await page.keyboard.press("Escape");

  await press(page, "Deleted keys");
  await press(page, "Undo the deletion", "a-old/10");
  await see(page, "120 to create, 0 to update, 0 to delete.");
  await press(page, "Bring back");
  await see(page, "Put back 120 keys, skipped 0.");
  assert.equal(await world.get("a-old/119"), "v");
  assert.equal(await world.get("a-old/5-earlier"), undefined);
  assert.equal(await world.get("prod/db"), "new");
  assert.equal(await world.get("prod/order-1"), "new");

  await go(page, `keys?tab=undo&to=${revision}`);
  await press(page, `Undo to revision ${revision}`);
  await confirm(page, { Type: "ROLLBACK" });
  await see(page, "Put back 1 key, deleted 1");
  assert.equal(await world.get("prod/db"), "old");
}

async function revokeAndUndo(world: World): Promise<void> {
  const [id, hex] = await world.grant();
  await world.put("leased/one", "v", id);
  const page = await world.open(`leases?id=${hex}`);
  await press(page, "Revoke");
  await world.put("leased/two", "v", id);
  await submit(page);
  await see(page, "The keys of this lease have changed");
  assert.equal(await world.get("leased/two"), "v");
  await see(page, "This deletes 2 keys");
  await confirm(page);

  await go(page, "keys?prefix=leased/");
  for (const name of ["Deleted keys", "Undo the deletion", "Restore without a lease"])
    await press(page, name);
  await see(page, "2 to create");
  const released = Promise.withResolvers<void>();
  await page.route("**/kv/txn", (route) => released.promise.then(() => route.continue()));
  await press(page, "Bring back");
  await page.getByRole("button", { name: "Stop" }).waitFor();
  const asked = page.waitForEvent("dialog").then((question) => question.dismiss());
  await Promise.all([asked, press(page, "Close")]);
  released.resolve();
  await see(page, "Put back 2 keys");
  assert.equal(await world.get("leased/two"), "v");
}

async function literalNames(world: World): Promise<void> {
  const name = String.raw`C:\xampp\x64\php`;
  const page = await world.open("keys");
  for (const hasEscapes of [false, true]) {
    await press(page, "New key");
    await page.getByLabel("Key", { exact: true }).fill(name);
    await page.getByLabel(ESCAPES).setChecked(hasEscapes);
    await editorOf(page).fill(`escapes: ${hasEscapes}`);
    if (hasEscapes) await lookTwice(world, page, "name");
    await press(page, "Save");
    const stored = hasEscapes ? String.raw`C:\xamppd\php` : name;
    await page.getByRole("heading", { name: stored }).waitFor();
    assert.equal(await world.get(stored), `escapes: ${hasEscapes}`);
  }
  await page.getByLabel("Search by prefix").fill(String.raw`C:\xampp\x64`);
  await eventually(async () =>
    assert.deepEqual(await page.getByRole("treeitem").allTextContents(), [name]),
  );
  await world.look(page, "name-search");

  await world.call("auth/role/add", { name: "literal" });
  await go(page, "access");
  await press(page, "Grant permission", "literal");
  await confirm(page, { Prefix: name });
  const { perm } = await world.call("auth/role/get", { role: "literal" });
  assert.equal((perm as { key: string }[])[0]!.key, base64(name));
}

async function mergedConflict(world: World): Promise<void> {
  await world.put("merge", "first");
  const page = await world.open("keys?key=merge");
  await press(page, "Edit");
  await editorOf(page).fill("mine");
  await world.put("merge", "theirs");
  await press(page, "Save");
  await page.locator("ins").getByText("mine").waitFor();
  await editorOf(page).fill("merged");
  await page.locator("ins").getByText("merged").waitFor();
  const released = Promise.withResolvers<void>();
  await page.route("**/kv/txn", (route) => released.promise.then(() => route.continue()));
  await Promise.all([page.waitForRequest("**/kv/txn"), press(page, "Overwrite")]);
  await page.getByRole("button", { name: "Cancel", disabled: true }).waitFor();
  released.resolve();
  await see(page, /Saved/);
  assert.equal(await world.get("merge"), "merged");
}

async function importAfterChange(world: World): Promise<void> {
  const page = await world.open("keys");
  await press(page, "Import");
  const buffer = Buffer.from('{"in/name":"file"}');
  const file = { name: "a.json", mimeType: "text/plain", buffer };
  await page.getByLabel("File", { exact: true }).setInputFiles(file);
  await page.getByLabel("Overwrite").check();
  await submit(page, { "New prefix": String.raw`D:\x64/` });
  await see(page, "To create (1)");
  await see(page, String.raw`D:\x64/name`);
  await world.put(String.raw`D:\x64/name`, "newer");
  await submit(page);
  await see(page, "The preview was out of date");
  await see(page, "To overwrite (1)");
  assert.equal(await world.get(String.raw`D:\x64/name`), "newer");
  await confirm(page);

  await chooseFile(page, JSON.stringify({ "same/a": "v", "same/b": "v", "same/c": "v" }));
  await world.putAll(["same/a", "same/b", "same/c"]);
  await submit(page);
  await see(page, "Already up to date (3)");
  await world.put("same/a", "theirs");
  await world.call("kv/deleterange", { key: base64("same/b") });
  await submit(page);
  await see(page, "Already up to date (1)");
  assert.equal(await world.get("same/b"), undefined);
  await world.look(page, "import-outdated");
  await submit(page);
  await see(page, "Wrote 1 key, left out 1, 1 unchanged.");
  await page.keyboard.press("Escape");

  await press(page, "中文");
  await press(page, "导入");
  const utf16 = { ...file, buffer: Buffer.from("\ufeff{}", "utf16le") };
  await page.locator("input[type=file]").setInputFiles(utf16);
  await submit(page);
  await see(page, "文件的编码是 UTF-16");
}

async function chooseFile(page: Page, contents: string): Promise<void> {
  await press(page, "Import");
  const file = { name: "a.json", mimeType: "text/plain", buffer: Buffer.from(contents) };
  await page.getByLabel("File", { exact: true }).setInputFiles(file);
}

async function valuesAtLimit(world: World): Promise<void> {
  const limit = 1.5 * 2 ** 20;
  // The request also has the key, and the name of the user.
  const full = "x".repeat(limit - 45);
  const page = await world.open("keys?prefix=L");
  const values = { L: full, "L-above": "x".repeat(limit), "L-huge": "x".repeat(3 * limit) };
  await chooseFile(page, JSON.stringify(values));
  for (const text of ["To create (1)", "Wrote 1 key, left out 2"]) {
    await submit(page);
    await see(page, text);
    await see(page, "Left out: too large (2)");
    await page.getByRole("dialog").getByText("L-above").waitFor();
  }
  await world.look(page, "import-result");
  await page.keyboard.press("Escape");
  assert.ok((await world.get("L")) === full);
  await world.call("kv/deleterange", { key: base64("L") });
  for (const name of ["Deleted keys", "Undo the deletion", "Bring back"]) await press(page, name);
  await see(page, "Put back 1 key, skipped 0.");
  assert.ok((await world.get("L")) === full);
  await world.call("kv/deleterange", { key: base64("L") });
}

async function olderDeletion(world: World): Promise<void> {
  await world.putAll(Array.from({ length: 6 }, (_, at) => `two/old/${at}`));
  await world.putAll(Array.from({ length: 300 }, (_, at) => `two/new/${at}`));
  for (const folder of ["two/old", "two/new"])
    await world.call("kv/deleterange", { key: base64(folder), range_end: base64(`${folder}0`) });
  await world.put("two/old/3", "again");
  const page = await world.open("keys?folder=two/&tab=deleted");
  await see(page, "306 deletions found");
  await press(page, "Show more");
  await see(page, "Only 106 are listed");
  await press(page, "Undo the deletion", "two/old/0");
  await see(page, "It was created again after the deletion");
  await press(page, "Bring back");
  await see(page, "Put back 5 keys, skipped 1.");
  await lookTwice(world, page, "undo-created-again");
  for (const name of ["Take back these writes", "Take back"]) await press(page, name);
  await see(page, "Deleted 5 keys, skipped 0.");
  assert.equal(await world.get("two/old/3"), "again");
}

/** One of them rolls back the whole store, so the cluster must have no other writer. */
export const GUARD_SCENARIOS: readonly Scenario[] = [
  { name: "a change of user, over TLS", run: changeOfUser },
  { name: "undo of one deletion, and of the whole store", run: undoOfDeletion },
  { name: "revoke deletes only the keys shown, and can be undone", run: revokeAndUndo },
  { name: "typed names are literal", run: literalNames },
  { name: "the diff of a conflict follows the editor", run: mergedConflict },
  { name: "an import overwrites nothing that its preview did not show", run: importAfterChange },
  { name: "values at the size limit are imported and undone", run: valuesAtLimit },
  { name: "an older deletion is found, undone and taken back", run: olderDeletion },
].map((scenario) => ({ ...scenario, isInCi: true }));
