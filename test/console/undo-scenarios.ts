import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { Client } from "../../src/client/index.ts";
import { Rig } from "../integration/backup/rig.ts";
import { base64, go, press, type Scenario, see, type World } from "./world.ts";

/** Looks at the page as it is and, for screenshots, also on a phone in Chinese. */
export async function lookTwice(world: World, page: Page, name: string): Promise<void> {
  await world.look(page, name);
  if (world.screenshots === undefined) return;
  const desktop = page.viewportSize()!;
  await press(page, "中文");
  await page.setViewportSize({ width: 390, height: 1400 });
  await world.look(page, `${name}-phone-zh`);
  await page.setViewportSize(desktop);
  await press(page, "English");
}

async function undoPrefix(world: World): Promise<void> {
  const [lost] = await world.grant();
  const [alive] = await world.grant();
  const binary = Buffer.from("app/\xff", "latin1");
  await world.putAll([
    "app/raced",
    "app0",
    ...Array.from({ length: 150 }, (_, at) => `app/user/${at}`),
  ]);
  await world.put("app/lock", "v", lost);
  await world.put(binary, Buffer.from([0, 255]), alive);
  const { revision } = (await world.put("app/config", '{"replicas":3}')).header;
  await world.call("kv/deleterange", { key: base64("app/"), range_end: base64("app0") });
  await world.call("lease/revoke", { ID: lost });
  for (const key of ["app/config", "app/new", "app0"]) await world.put(key, '{"replicas":0}');

  await world.put("app/new", "v", alive);
  const page = await world.open("keys?prefix=app/");
  await press(page, "Deleted keys");
  await see(page, "154 deletions found");
  await lookTwice(world, page, "deleted-keys");
  await go(page, `keys?prefix=app/&tab=undo&to=${revision}`);
  await see(page, "A live lease holds it");
  await press(page, "Preview with --force");
  await see(page, "152 to create, 1 to update, 1 to delete. Skipping 1 key whose lease is gone.");
  await see(page, "Too large for one transaction");
  await see(page, "This takes 1 key from a live lease");
  await page.locator("summary").getByText("app/config").click();
  await page.locator("ins").getByText('"replicas": 3').waitFor();
  await lookTwice(world, page, "undo-preview");
  const before = (await world.put("app/raced", "newer")).header.revision;
  await press(page, `Undo to revision ${revision}`);
  await see(page, "Put back 152 keys, deleted 1, skipped 2.");
  await see(page, "changed meanwhile app/raced");
  await see(page, `came after revision ${before}.`);
  await world.look(page, "undo-result");
  const keys = ["app/config", "app/new", "app/raced", "app/lock", "app/user/99", "app0", binary];
  const values = ['{"replicas":3}', undefined, "newer", undefined, "v", '{"replicas":0}', "\0\xff"];
  assert.deepEqual(await Promise.all(keys.map((key) => world.get(key))), values);
  assert.equal((await world.call("kv/range", { key: base64(binary) })).kvs![0]!.lease, alive);
  for (const name of ["Take back these writes", "Take back"]) await press(page, name);
  await see(page, "Put back 2 keys, deleted 151, skipped 0.");
  const takenBack = [
    '{"replicas":0}',
    "v",
    "newer",
    undefined,
    undefined,
    '{"replicas":0}',
    undefined,
  ];
  assert.deepEqual(await Promise.all(keys.map((key) => world.get(key))), takenBack);
  await world.call("lease/revoke", { ID: alive });
}

async function restoreDeleted(world: World): Promise<void> {
  const key = "gone/motd";
  const [lease] = await world.grant();
  const first = (await world.put(key, "first")).header.revision;
  // The first version is now older than the history, but still a part of it.
  await world.call("kv/compaction", {
    revision: (await world.put("gone/other", "v")).header.revision,
  });
  await world.call("kv/deleterange", { key: base64(key) });
  await world.put(key, "leased", lease);
  await world.call("lease/revoke", { ID: lease });
  const page = await world.open(`keys?key=${key}`);
  await see(page, "2 deletions found");
  await page.locator("del").getByText("first").waitFor();
  await lookTwice(world, page, "deleted-history");
  for (const name of ["Restore this version", "Restore without a lease", "Restore"])
    await press(page, name);
  await see(page, "Put back 1 key");
  assert.equal(await world.get(key), "leased");

  for (const name of ["Close", "History", "Look for deleted versions"]) await press(page, name);
  await page.getByRole("button", { name: "Restore this version" }).nth(1).click();
  await page.locator("ins").getByText("first").waitFor();
  await world.look(page, "restore");
  await press(page, "Restore");
  await see(page, "Put back 1 key");
  assert.equal(await world.get(key), "first");
  await go(page, `keys?folder=gone/&tab=undo&to=${first}`);
  await see(page, "This revision was compacted");
}

async function timesFromBackup(world: World, endpoints: string[]): Promise<void> {
  let cleanUp = async (): Promise<void> => {};
  const rig = new Rig({ after: (step) => (cleanUp = step) });
  await using _ = { [Symbol.asyncDispose]: () => cleanUp() };
  using client = new Client({ endpoints });
  await client.kv.put("motd", "before the backup");
  await rig.start(endpoints);
  await rig.put(client, "other");
  await rig.stop();
  await client.kv.put("motd", "while the backup was stopped");
  await rig.start(endpoints);
  await rig.reached(4);
  await rig.put(client, "motd", "while the backup ran");
  const look = async (): Promise<void> => {
    const page = await world.open("keys?key=motd");
    await press(page, "History");
    await see(page, "Not recorded");
    await see(page, /Between .*\d:\d\d.* and /);
    await lookTwice(world, page, "history-times");
  };
  await world.through({ endpoints }, look, `--from=${rig.location}`);
}

export const UNDO_SCENARIOS: readonly Scenario[] = [
  { name: "undo of a prefix, with a concurrent writer", isPortable: true, run: undoPrefix },
  { name: "restore versions of a deleted key", isPortable: true, run: restoreDeleted },
  {
    name: "times from a backup",
    run: (world) =>
      world.withOwnMember(({ members }) => timesFromBackup(world, [members[0]!.endpoint])),
  },
];
