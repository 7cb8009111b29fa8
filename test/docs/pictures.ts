/**
 * `node test/docs/pictures.ts` makes the picture of the doctor again.
 * test/docs/README.md says what it needs.
 */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import path from "node:path";
import type { Browser } from "playwright-core";
import { oraclePath } from "../compat/oracles/oracles.ts";
import { launchChromium } from "../console/world.ts";
import { Program, ROOT, withTempDir } from "../integration/program.ts";
import { linkClone } from "../linked-clone.ts";
import { runInNamespaces } from "../namespaces.ts";
import { terminalPage } from "./terminal-picture.ts";

const IMAGES = path.join(ROOT, "docs/images");
/** The pictures stay sharp on screens with a high resolution. */
const SCALE = 2;
/** The terminal's columns fill the width of a page. */
const TERMINAL_COLUMNS = 110;
const TERMINAL_VIEWPORT = { width: 830, height: 800 };
/** The writes of kubernetes-writes.ts nearly fill this quota, so that the doctor has a finding. */
const QUOTA_BYTES = 7_800_000;

async function withServer(command: string[], use: () => Promise<void>): Promise<void> {
  const server = new Program(command, process.env, process.cwd());
  try {
    await server.saw(/ready to serve client requests/);
    await use();
  } finally {
    server.kill("SIGKILL");
    await server.exited;
  }
}

async function saveDoctor(browser: Browser): Promise<void> {
  execFileSync("node", [path.join(import.meta.dirname, "kubernetes-writes.ts"), "create"]);
  const command = "skeinctl doctor --limit 1";
  const inTerminal = ["-qec", `stty cols ${TERMINAL_COLUMNS}; ${command}`, "/dev/null"];
  const { stdout } = spawnSync("script", inTerminal, { encoding: "utf8" });
  assert.match(stdout, /BUSIEST WRITERS/);
  const page = await browser.newPage({ viewport: TERMINAL_VIEWPORT, deviceScaleFactor: SCALE });
  await page.setContent(terminalPage(command, stdout));
  const file = path.join(IMAGES, "front-doctor.png");
  await page.locator("pre").screenshot({ path: file, omitBackground: true });
}

// The script starts itself again in a network namespace, where the default ports are free.
const etcd = process.argv[2];
if (etcd === undefined) {
  const oracle = oraclePath("etcd");
  assert.ok(oracle, "etcd is missing; run: npm run oracles");
  const command = [process.execPath, import.meta.filename, oracle];
  assert.ok(await withTempDir((cwd) => runInNamespaces(command, { cwd, env: linkClone(cwd) })));
} else {
  await using browser = await launchChromium();
  const flags = ["--name=node-1", `--quota-backend-bytes=${QUOTA_BYTES}`];
  await withServer([etcd, ...flags], () => saveDoctor(browser));
}
