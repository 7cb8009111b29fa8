/** Follows the README, the install page and the tutorial in one shell, as a new user does. */
import assert from "node:assert/strict";
import { mkdirSync, readFileSync, symlinkSync } from "node:fs";
import path from "node:path";
import { oraclePath } from "../compat/oracles/oracles.ts";
import { cleanEnv, ROOT } from "../integration/program.ts";
import { runInNamespaces, whyNoNamespaces } from "../namespaces.ts";
import { output } from "./programs.ts";

const PAGES = [
  "test/docs/front-page.md",
  "docs/tutorial/install.md",
  "docs/tutorial/first-service.md",
];
/** A command by which a page installs a package from the registry. */
const DOWNLOAD = /(?<=^npm install )\w[\w-]*$/gm;

/** The user's machine has only this `node`. Writes into folders beside `clone`. */
export async function walkFirstPages(clone: string, node: string): Promise<void> {
  const pages = PAGES.map((page) => path.join(clone, page));
  const text = pages.map((page) => readFileSync(page, "utf8")).join("");
  assert.equal(/^ *```.* skip=.*/m.exec(text)?.[0], undefined, "these pages may skip no block");
  const obstacle = whyNoNamespaces();
  assert.equal(obstacle, undefined, `the walk uses the default ports, and so ${obstacle}`);
  const scratch = path.join(clone, "../walk");
  mkdirSync(scratch);
  symlinkSync(node, path.join(scratch, "node"));
  // The shell has no network, so this fills npm's cache.
  const install = ["npm", "install", "--prefer-offline", "--ignore-scripts", "--prefix=."];
  await output(scratch, [...install, ...(text.match(DOWNLOAD) ?? [])]);
  const folders = process.env["PATH"]!.split(":").filter((each) => !each.includes("node_modules"));
  const env = cleanEnv({
    PATH: [scratch, ...folders].join(":"),
    CLONE: clone,
    ORACLES: path.dirname(oraclePath("etcd") ?? "/missing/etcd"),
    npm_config_offline: "true",
  });
  const runner = [process.execPath, path.join(ROOT, "test/docs/run-page.ts"), "--install"];
  assert.ok(await runInNamespaces([...runner, ...pages, scratch], { cwd: clone, env }));
}
