/**
 * `node test/docs/demo-picture.ts` makes the picture of `npm run cluster -- --compare` from a real
 * run. It needs tmux, Chromium and the oracles. It shows timings, so keep the machine idle.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { stripVTControlCharacters } from "node:util";
import { oraclePath } from "../compat/oracles/oracles.ts";
import { launchChromium } from "../console/world.ts";
import { cleanEnv, ROOT, withTempDir } from "../integration/program.ts";
import { until } from "../until.ts";
import { terminalPage } from "./terminal-picture.ts";

/** The terminal's columns fill the width of a README. */
const TERMINAL_SIZE = ["-x", "110", "-y", "26"];
const VIEWPORT = { width: 830, height: 800 };
/** With these times, three faults fill the chart, and every put of a fault ends before it heals. */
const CALM_MS = 3000;
const FAULT_MS = 8500;
const HEALED_MS = 7000;

async function record(dir: string): Promise<string> {
  const etcd = oraclePath("etcd");
  assert.ok(etcd, "etcd is missing; run: npm run oracles");
  const env = cleanEnv({ PATH: `${path.dirname(etcd)}:${process.env["PATH"]}`, NO_COLOR: "" });
  const server = ["-u", "-f", "/dev/null", "-S", path.join(dir, "tmux")];
  const tmux = (...args: string[]): string =>
    execFileSync("tmux", [...server, ...args], { env, encoding: "utf8" });
  const sees = (pattern: RegExp): Promise<void> =>
    until(() => pattern.test(tmux("capture-pane", "-p")), {
      what: pattern.source,
      intervalMs: 250,
    });
  const main = path.join(ROOT, "src/cli/cluster/main.ts");
  tmux("new-session", "-d", ...TERMINAL_SIZE, process.execPath, main, "--compare");
  try {
    await sees(/leader .* Skein[^]*leader .* etcd/);
    await sleep(CALM_MS);
    tmux("send-keys", "w");
    await sleep(CALM_MS);
    for (const key of "kcf") {
      await sees(/(?:(?:[me]\d (?:leader|follower) *){3}[^]*){2}/);
      tmux("send-keys", key);
      await sleep(FAULT_MS);
      await sees(/You have (killed|cut off|frozen)/);
      tmux("send-keys", "h");
      await sleep(HEALED_MS);
    }
    // Each line is captured alone, because tmux lets a style continue into the next line.
    const rows = tmux("capture-pane", "-p").trimEnd().split("\n");
    return tmux(...rows.flatMap((_, at) => ["capture-pane", "-pe", `-S${at}`, `-E${at}`, ";"]));
  } finally {
    tmux("kill-server");
  }
}

/** tmux resets the colours after it has set another style, which `terminalPage` would then lose. */
const REDUNDANT_RESET = /(?<=\p{Cc}\[[\d;]+m)(?:\p{Cc}\[[34]9m)+/gu;
const screen = (await withTempDir(record)).replaceAll(REDUNDANT_RESET, "");
process.stdout.write(stripVTControlCharacters(screen));
assert.match(screen, /kill leader.*cut off leader.*freeze leader/, "the machine was too busy");
await using browser = await launchChromium();
const page = await browser.newPage({ viewport: VIEWPORT, deviceScaleFactor: 2 });
await page.setContent(terminalPage("npm run cluster -- --compare", screen));
// Block characters touch each other at this line height.
await page.addStyleTag({ content: "pre { line-height: 14px !important }" });
const file = path.join(ROOT, "docs/images/front-demo.png");
await page.locator("pre").screenshot({ path: file, omitBackground: true });
