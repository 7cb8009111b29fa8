import assert from "node:assert/strict";
import { lookTwice } from "./undo-scenarios.ts";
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
  type World,
} from "./world.ts";

async function editor(world: World): Promise<void> {
  await world.put("edit/json", '{"a":1}');
  await world.put("edit/yaml", "a: 1\n");
  const page = await world.open("keys?prefix=edit/&key=edit/yaml");
  const input = page.getByLabel("Value", { exact: true });
  const select = (name: string) => page.getByRole("treeitem").getByText(name).click();
  let questions = 0;
  let discards = false;
  page.on(
    "dialog",
    (dialog) => void (discards ? dialog.accept() : dialog.dismiss()).then(() => questions++),
  );
  await select("edit/json");
  await see(page, '"a": 1');
  await press(page, "Edit");
  await input.fill('{"a":1,,}');
  // These keys are shortcuts outside the editor.
  await page.keyboard.type("go/");
  await lookTwice(world, page, "editor");
  await press(page, "Save");
  await see(page, "The value is not valid JSON");
  await page.keyboard.press("Escape");
  const exits = [
    () => select("edit/yaml"),
    () => press(page, "New key"),
    () => press(page, "Cancel"),
    () => page.evaluate("history.back()"),
    () => page.getByRole("link", { name: "Leases" }).click(),
    () => page.close({ runBeforeUnload: true }),
  ];
  for (const [at, leave] of exits.entries()) {
    await leave();
    await eventually(() => assert.equal(questions, at + 1));
    assert.equal(await input.textContent(), '{"a":1,,}go/');
  }
  assert.equal(await world.get("edit/json"), '{"a":1}');
  await input.fill('{"id":9007199254740993}');
  for (const name of ["Format", "Save"]) await press(page, name);
  await see(page, /Saved/);
  assert.equal(await world.get("edit/json"), '{\n  "id": 9007199254740993\n}');

  await press(page, "Edit");
  await input.fill("dropped");
  discards = true;
  await select("edit/yaml");
  await press(page, "Edit");
  await input.fill("a: [1");
  await press(page, "Save");
  await see(page, "The value is not valid YAML");
  await confirm(page);
  assert.equal(await world.get("edit/yaml"), "a: [1");
  assert.equal(questions, exits.length + 1);
}

async function endedSession(world: World): Promise<void> {
  await world.put("edit/session", "old");
  const page = await world.open("keys?key=edit/session");
  // The page forgets the password, so it cannot renew its token.
  await page.reload();
  await press(page, "Edit");
  await page.getByLabel("Value", { exact: true }).fill("kept");
  await world.call("auth/user/changepw", { name: "root", password: PASSWORD });
  await logIn(page, "root", PASSWORD);
  await press(page, "Save");
  await eventually(async () => assert.equal(await world.get("edit/session"), "kept"));
}

async function search(world: World): Promise<void> {
  await world.putAll(Array.from({ length: 250 }, (_, at) => `find/item-${at}`));
  await world.put("find/a/Needle/b", "v");
  await world.put("find/z", "a needle in a value");
  const page = await world.open("keys?prefix=find/");
  const input = page.getByLabel("Find any part");
  await input.fill("needle");
  await see(page, "1 match in 252 keys");
  await page.getByLabel("In values too").check();
  await press(page, "find/z");
  await see(page, "a needle in a value");
  await world.call("kv/deleterange", { key: base64("find/z") });
  await see(page, "May be out of date");
  await lookTwice(world, page, "search");
  await press(page, "Refresh");
  await see(page, "1 match in 251 keys");
  await world.put("find/z", "v");

  const held = Promise.withResolvers<void>();
  await page.route("**/kv/range", (route) => held.promise.then(() => route.continue()));
  await input.fill("item");
  await press(page, "Stop");
  held.resolve();
  await see(page, "0 matches in the first 1 key");
  await press(page, "Continue");
  await see(page, "200 matches in the first 201 keys");
  await press(page, "Continue");
  await see(page, "250 matches in 252 keys");
}

async function reveal(world: World, isFull: boolean): Promise<void> {
  const key = (await world.manyKeys(isFull)).at(isFull ? 20_000 : -100)!;
  const page = await world.open("keys?find=many/000700");
  const seeRow = (name: string) =>
    eventually(async () => {
      const row = page.getByRole("treeitem", { selected: true });
      assert.equal(await row.textContent(), name);
      const box = (await row.boundingBox())!;
      const tree = (await page.getByRole("tree").boundingBox())!;
      assert.ok(box.y >= tree.y && box.y + box.height <= tree.y + tree.height, "it is in view");
    });
  await press(page, "many/000700");
  await page.getByLabel("Find any part").fill("");
  await seeRow("000700");
  await go(page, `keys?key=${key}`);
  await page.reload();
  await seeRow(key.slice("many/".length));
  await world.look(page, "revealed");
}

export const EDITOR_SCENARIOS: readonly Scenario[] = [
  { name: "the editor warns of broken values and unsaved changes", isPortable: true, run: editor },
  { name: "the editor outlasts the end of a session", run: endedSession },
  { name: "search in keys and values", isPortable: true, run: search },
  { name: "the tree reveals the open key", run: reveal },
];
