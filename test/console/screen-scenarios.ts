/** What matters is in view, and belongs to what the user has selected. */
import assert from "node:assert/strict";
import type { Locator } from "playwright-core";
import { eventually, go, press, type Scenario, see, submit, type World } from "./world.ts";

/** True if nothing hides the middle of the element, and no scrolling is needed to see it. */
function isInView(locator: Locator): Promise<boolean> {
  return locator.evaluate((element) => {
    const { x, y, width, height } = element.getBoundingClientRect();
    return element.contains(element.ownerDocument.elementFromPoint(x + width / 2, y + height / 2));
  });
}

async function longDialog(world: World): Promise<void> {
  const keys = Array.from({ length: 25 }, (_, at) => `tall/service-${at}`);
  await world.putAll(keys);
  const contents = Object.fromEntries(
    [...keys, "tall/new"].map((key) => [key, "long".repeat(100)]),
  );
  const buffer = Buffer.from(JSON.stringify(contents));
  const page = await world.open("keys");
  await go(page, "keys?prefix=tall/");
  const dialog = page.getByRole("dialog");
  for (const width of [1280, 400]) {
    await page.setViewportSize({ width, height: 800 });
    await press(page, "Import");
    const file = { name: "a.json", mimeType: "text/plain", buffer };
    await page.getByLabel("File", { exact: true }).setInputFiles(file);
    await page.getByLabel("Overwrite").check();
    await submit(page);
    const heading = dialog.getByRole("heading", { name: "To overwrite (25)" });
    await eventually(async () => assert.ok(await isInView(heading), `the heading at ${width} px`));
    const cell = await dialog.getByRole("cell").first().boundingBox();
    assert.ok(cell!.width > 200, `the keys have ${cell!.width} px`);
    await world.look(page, `tall-dialog-${width}`);
    await dialog.getByRole("row").nth(12).scrollIntoViewIfNeeded();
    const totals = dialog.getByText("To overwrite (25) · To create (1)");
    for (const part of [totals, ...(await dialog.locator("h2, footer button").all())])
      assert.ok(await isInView(part), `${await part.innerText()} at ${width} px`);
    await (width === 400 ? page.goBack() : press(page, "Cancel"));
    await dialog.waitFor({ state: "detached" });
  }
}

async function panels(world: World): Promise<void> {
  await world.putAll(["panel-a/1", "panel-b/1"]);
  const line = "0123456789".repeat(7000);
  for (const end of ["before", "after"]) await world.put("panel-a/long", line + end);
  const page = await world.open("keys?prefix=panel-a/");
  const searchFor = async (prefix: string): Promise<void> => {
    await page.getByLabel("Search by prefix").fill(prefix);
    await page.getByRole("heading", { name: prefix, exact: true }).waitFor();
  };
  await press(page, "Summary");
  await searchFor("panel-b/");

  await go(page, "keys?key=panel-a/long&tab=history");
  assert.equal(await page.locator("del").textContent(), `…${line.slice(-40)}before`);
  assert.equal(await page.locator("ins").textContent(), `…${line.slice(-40)}after`);
  await world.look(page, "long-line");
  await world.put("panel-a/long", `first${line}last`);
  await press(page, "Show newer versions");
  await press(page, "Only the start is shown. Show all");
  await eventually(async () => assert.match((await page.locator("ins").textContent())!, /last$/));
  await searchFor("panel-b/");

  await page.route("**/editor.js", (route) => route.abort());
  await press(page, "New key");
  await see(page, "A part of the console did not load");
}

export const SCREEN_SCENARIOS: readonly Scenario[] = [
  { name: "a long dialog keeps its title and buttons in view, until Back", run: longDialog },
  { name: "the panel follows a search, and shows where long lines differ", run: panels },
].map((scenario) => ({ ...scenario, isPortable: true, isInCi: true }));
