/** Drives the playground in Chromium. Each scenario waits for outcomes, and never for real time. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempDisposableSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { gzipSync } from "node:zlib";
import axe from "axe-core";
import type { BrowserContextOptions, Page } from "playwright-core";
import { buildPlayground, buildWorker } from "../../playground/build.ts";
import { servePlayground } from "../../playground/serve.ts";
import { fragmentOf } from "../../playground/shared/link.ts";
import type { LongOptions, LongResult } from "../../scripts/test/long.ts";
import { Prng } from "../../src/base/prng.ts";
import { needProgram } from "../compat/utl/tools.ts";
import { launchChromium, press, see } from "../console/world.ts";
import { eventually as repeat } from "../until.ts";
import { randomLine } from "./actions.ts";

const PAGE_BYTES_MAX = 700_000;
/** Only a failing test waits this long. */
const WAIT_MS = 180_000;
/** Each scenario costs some ten CPU seconds. For the others, CI has `engine.test.ts`. */
const IN_CI = "^lesson|^a link";
/** The links, two preferences, the lessons, "Explore", and three members with their links. */
const FIRST_CONTROLS_MAX = 17;
const CI_CLICKS = 20;
const FULL_CLICKING_MS = 600_000;

interface Visit {
  readonly page: Page;
  readonly options: LongOptions;
  /** Checks accessibility and the page's width, and saves a screenshot if so configured. */
  look(name: string): Promise<void>;
}

interface Scenario {
  readonly name: string;
  readonly screen?: BrowserContextOptions;
  run(visit: Visit): Promise<void>;
}

function eventually(attempt: () => Promise<void>): Promise<void> {
  return repeat(attempt, { timeoutMs: WAIT_MS, intervalMs: 100 });
}

function titlesOf(elements: { title: string }[]): string[] {
  return elements.map(({ title }) => title);
}

/** What the picture and the logs show of the members' state. */
async function cards(page: Page) {
  const texts = await page.locator(".member").allInnerTexts();
  const states = texts.map(async (text) => {
    const name = text.slice(0, 2);
    const row = page.locator(`.row[data-name="${name}"]`);
    const titles = await row.locator(".cell:not(.absent)").evaluateAll(titlesOf);
    return {
      name,
      role: /Leader|Follower|Candidate|No power/.exec(text)?.[0],
      term: Number(/term (\d+)/.exec(text)?.[1]),
      commit: Number(/Committed up to entry (\d+)/.exec(await row.innerText())?.[1]),
      last: titles.at(-1)?.split(",")[0],
    };
  });
  return Promise.all(states);
}

async function leader(page: Page) {
  return (await cards(page)).find(({ role }) => role === "Leader")!;
}

/** Does the next step of the lesson, and waits until the page calls it done. */
async function doStep(page: Page): Promise<void> {
  const done = await page.locator(".dots .done").count();
  await page.locator(".go").click();
  await page.locator(".dots .done").nth(done).waitFor();
}

async function openLesson(page: Page, title: string, steps: number): Promise<void> {
  await page.getByRole("button", { name: title }).click();
  const href = await page.getByRole("link", { name: "Read more" }).getAttribute("href");
  const [, anchor] = href!.split("#");
  const html = await (await fetch(new URL(href!, page.url()))).text();
  assert.ok(html.includes(anchor ? ` id="${anchor}"` : "<h1"), `${href} exists`);
  for (let step = 0; step < steps; step++) await doStep(page);
}

/** The lines that a terminal has printed since its latest command. */
async function output(page: Page, terminal: string): Promise<string> {
  const screen = page.getByRole("log", { name: `Terminal ${terminal}` });
  return (await screen.locator(".input ~ :not(.input, :has(~ .input))").allInnerTexts()).join("\n");
}

async function type(page: Page, terminal: string, line: string): Promise<void> {
  await page.getByLabel(`Command in terminal ${terminal}`).fill(line);
  await page.keyboard.press("Enter");
}

async function expectOutput(page: Page, line: string, pattern: RegExp): Promise<void> {
  await type(page, "A", line);
  await page.locator(".screen .input").getByText(line).last().waitFor();
  await eventually(async () => assert.match(await output(page, "A"), pattern));
}

async function onEachMember(page: Page, button: string): Promise<void> {
  for (let at = 0; at < 3; at++) {
    await page.locator(".member").nth(at).click();
    await press(page, button);
  }
}

async function writerCounts(page: Page) {
  const text = (await page.locator(".verdict small").innerText()).replaceAll(/(?<=\d),(?=\d)/g, "");
  const [acknowledged, found, _failed, ...others] = text.match(/\d+/g)!.map(Number);
  return { acknowledged, judged: others.reduce((sum, count) => sum + count, found) };
}

async function waitForWrites(page: Page, more: number): Promise<void> {
  const wanted = (await writerCounts(page)).acknowledged + more;
  await eventually(async () => assert.ok((await writerCounts(page)).acknowledged >= wanted));
}

async function replication({ page, look }: Visit): Promise<void> {
  await openLesson(page, "A write is replicated", 1);
  const holders = (await cards(page)).filter(({ last }) => last === "put color blue");
  assert.deepEqual(holders, [await leader(page)], "only the leader has the write");
  assert.equal(await page.locator(".row .uncommitted").count(), 1, "it is not committed");
  assert.equal(await page.locator(".messages .entry").count(), 2, "two copies are on their way");
  assert.equal(await output(page, "A"), "");
  await look("1-replication");
  await doStep(page);
  assert.equal(await output(page, "A"), "OK");
  for (const { commit } of await cards(page)) assert.equal(commit, holders[0].commit + 1);
  await doStep(page);
  assert.equal(await output(page, "B"), "color\nblue");
  // A read leaves the lesson running. A write puts it on hold, and does not leave the time paused.
  await press(page, "Start over");
  await see(page, "Write color = blue");
  await doStep(page);
  await type(page, "B", "watch color");
  await see(page, "has no answer yet");
  await page.getByLabel("Command in terminal B").press("Control+c");
  await type(page, "B", "put color red");
  await see(page, "The lesson is on hold");
  await eventually(async () => assert.equal(await output(page, "A"), "OK"));
  await press(page, "Share");
  const url = await page.getByLabel("Link", { exact: true }).inputValue();
  await page.goto("about:blank");
  await page.goto(url);
  await see(page, "with the same log as the original run");
  await see(page, "This run was shared during a lesson");
  await press(page, "Continue the lesson");
  await see(page, "has no answer yet");
  assert.equal(await output(page, "A"), "");
  // The text ends when a copy arrives, and the lesson's button then ends the pause.
  while ((await page.locator(".row .uncommitted").count()) === 1) {
    const before = await page.locator(".clock").innerText();
    await page.getByRole("button", { name: "Step" }).click();
    await eventually(async () => assert.notEqual(await page.locator(".clock").innerText(), before));
  }
  assert.doesNotMatch(await page.locator(".story").innerText(), /copies are flying/);
  await press(page, "Continue the lesson");
  await see(page, "That majority makes it committed");
  assert.equal(new URL(page.url()).hash, "#lesson=replication&done=2");
  await page.goto(page.url().replace(/=replication.*/, "=lease"));
  await see(page, "Take the lock in terminal A");
}

async function election({ page, look }: Visit): Promise<void> {
  await openLesson(page, "The leader dies", 1);
  const old = await leader(page);
  await doStep(page);
  const elected = await leader(page);
  assert.notEqual(elected.name, old.name);
  assert.ok(elected.term > old.term);
  await waitForWrites(page, 4);
  await press(page, "Pause");
  await look("2-election");
  await doStep(page);
  const returned = (await cards(page)).find(({ name }) => name === old.name)!;
  assert.equal(returned.role, "Follower");
  assert.ok(returned.commit > elected.commit);
  await see(page, "No acknowledged write is missing");
}

async function minority({ page, look }: Visit): Promise<void> {
  await openLesson(page, "A minority cannot write", 3);
  assert.match(await output(page, "B"), /^Error: /m);
  const lasts = (await cards(page)).map(({ last }) => String(last));
  assert.deepEqual(lasts.sort(), ["put color blue", "put color green", "put color green"]);
  await doStep(page);
  assert.equal(await output(page, "B"), "color\nblue");
  assert.match(await page.locator(".keys.stale").innerText(), /^color = blue/);
  assert.equal(await page.locator(".row:has(.stale) .absent").count(), 1, "its log is shorter");
  assert.equal(await page.locator('.client[data-name="B"] strong').innerText(), "color blue");
  await look("3-minority");
  const cutOff = await page
    .locator(".member", { hasText: "Cut off" })
    .locator("strong")
    .innerText();
  await page.getByLabel("Member for terminal A").selectOption("");
  await expectOutput(page, "put color red", /OK/);
  const label = await page.locator('.client[data-name="A"] small').innerText();
  assert.match(
    label,
    new RegExp(`→ (?!${cutOff})m`),
    "the arrow leads to the member that answered",
  );
  await look("3-any-member");
  await page.locator(".member").first().click();
  await press(page, "Heal all");
  await press(page, "Continue the lesson");
  await see(page, "The answer is stale");
  assert.equal(await output(page, "B"), "color\nblue", "the lesson has repeated its steps");
  const input = (await page.getByLabel("Command in terminal B").boundingBox())!;
  assert.ok(input.y + input.height <= page.viewportSize()!.height, "the terminals are in sight");
  await doStep(page);
  // If the read arrives before the leader's next heartbeat, a warning of its retry comes first.
  assert.match(await output(page, "B"), /^(Warning: .*\n)?color\ngreen$/);
}

async function watch({ page, look }: Visit): Promise<void> {
  await openLesson(page, "A watch replays history", 1);
  await press(page, "Share");
  const link = page.getByLabel("Link", { exact: true });
  assert.match(await link.inputValue(), /done=1/);
  await doStep(page);
  await eventually(async () => assert.match(await link.inputValue(), /done=2/));
  await see(page, "rev 3");
  assert.equal(await output(page, "B"), "PUT\ncolor\nblue\nPUT\ncolor\ngreen");
  await doStep(page);
  assert.match(await output(page, "B"), /green\nDELETE\ncolor/);
  await type(page, "B", "get color");
  await see(page, "Press Ctrl-C, then type this again: get color");
  await look("4-watch");
  await page.getByLabel("Command in terminal B").press("Control+c");
  await page.getByLabel("Member for terminal B").waitFor();
  await expectOutput(page, "get color --rev=2", /^color\nblue$/);
  const before = await link.inputValue();
  await expectOutput(page, "SET color=blue", /Try 'put color blue'/);
  await eventually(async () => assert.notEqual(await link.inputValue(), before));
  await mistakes(page);
  await look("4-mistakes");
}

async function mistakes(page: Page): Promise<void> {
  await expectOutput(page, "unlock job", /press Ctrl-C/);
  await expectOutput(page, "kill m1", /click it in the picture/);
  await expectOutput(page, "leader", /Try 'endpoint status'/);
  await expectOutput(page, "lease grant 10s", /: lease grant 10$/);
  await expectOutput(page, "put temp -5", /: put temp -- -5$/);
  await expectOutput(page, "help member", /Shows the members/);
  await expectOutput(page, "txn --help", /value\("color"\) = "blue"/);
  await expectOutput(page, "txn", /compares:/);
  await expectOutput(page, "color = blue", /: value\("color"\) = "blue"$/);
  await page.getByLabel("Command in terminal A").press("Control+c");
  await expectOutput(page, "member lsit", /Did you mean/);
  const screen = page.getByRole("log", { name: "Terminal A" });
  await eventually(async () => {
    const frame = (await screen.boundingBox())!;
    const error = (await screen.getByText('unknown command "lsit"').boundingBox())!;
    assert.ok(error.y >= frame.y - 1, "the error is not above the screen");
    assert.ok(error.y + error.height <= frame.y + frame.height, "nor below it");
  });
}

async function lease({ page, look }: Visit): Promise<void> {
  await openLesson(page, "A lease frees a lock", 2);
  const first = (await output(page, "A")).trim();
  assert.equal(await output(page, "B"), "", "the second program waits");
  await eventually(async () => assert.equal(await page.locator(".lease").count(), 2));
  await doStep(page);
  const second = (await output(page, "B")).trim();
  assert.notEqual(second, first);
  assert.equal((await leader(page)).last, "lease revoke");
  await look("5-lease");
  await expectOutput(page, "get job/ --prefix --keys-only", new RegExp(`^${second}\\s*$`));
  await press(page, "Now break it yourself");
  await page.getByLabel("Member for terminal B").waitFor();
}

async function address({ page, look }: Visit): Promise<void> {
  await openLesson(page, "A watch replays history", 2);
  await page.reload();
  await see(page, "The watch stays open");
  await page.goBack();
  await see(page, "Blue got revision 2");
  await page.goForward();
  await see(page, "The watch stays open");
  // The lesson opens while a free cluster is still starting, and must not get its writer.
  await page.evaluate(`for (const hash of ["#", location.hash]) {
    history.replaceState(null, "", hash);
    dispatchEvent(new Event("hashchange"));
  }
  new Promise((done) => requestAnimationFrame(() => setTimeout(done)))`);
  await see(page, "The watch stays open");
  const home = readFileSync(path.join(import.meta.dirname, "../../docs/zh/index.md"), "utf8");
  await page.goto(new URL(/\/playground\/[^,"]*/.exec(home)![0], page.url()).href);
  await see(page, "从这里开始");
  await page.locator(".member").first().click();
  await press(page, "终止");
  await page.getByLabel("终端 A 连接的成员").selectOption("m1");
  for (const line of ["put color = blue", "put color blue"]) {
    await page.getByLabel("终端 A 的命令").fill(line);
    await page.keyboard.press("Enter");
  }
  await see(page, "没有写入任何内容");
  await see(page, "m1 已宕机");
  await look("hints");
}

async function lessonOnPhone({ page, look }: Visit): Promise<void> {
  await page.locator(".member").first().waitFor();
  const controls = await page.locator("a, button, input, select").count();
  assert.ok(controls <= FIRST_CONTROLS_MAX, `the first screen has ${controls} controls`);
  await page.locator(".member").first().tap();
  await eventually(async () => {
    const faults = (await page.locator(".faults").boundingBox())!;
    assert.ok(faults.y + faults.height <= page.viewportSize()!.height + 1, "faults are in sight");
  });
  await page.reload();
  await openLesson(page, "A write is replicated", 1);
  assert.equal(await page.locator(".client strong").innerText(), "waiting…");
  const lesson = (await page.locator(".card:has(> .story)").boundingBox())!;
  const scene = (await page.locator(".scene").boundingBox())!;
  assert.ok(lesson.y >= 0 && lesson.y + lesson.height <= scene.y, "the lesson covers nothing");
  assert.ok(scene.y + scene.height <= page.viewportSize()!.height, "all logs are in sight");
  await look("phone-lesson");
}

async function link({ page }: Visit): Promise<void> {
  await press(page, "Kill");
  await expectOutput(page, "put 颜色 <b>blue</b>", /OK/);
  await press(page, "Restart");
  await type(page, "B", "lock job");
  await eventually(async () => assert.match(await output(page, "B"), /^job/));
  await press(page, "Share");
  const url = await page.getByLabel("Link", { exact: true }).inputValue();
  for (const buttons of [["10×"], ["1/5", "Pause", "Step", "Step", "1×", "Resume"]]) {
    await page.goto("about:blank");
    await page.goto(url);
    for (const button of buttons)
      await page
        .getByRole("button", { name: button === "Pause" ? /^(Pause|Resume)$/ : button })
        .click();
    await see(page, "with the same log as the original run");
    await see(page, "put 颜色 <b>blue</b>");
    await waitForWrites(page, 2);
  }
  await page.goto(url.replace("#", "#9"));
  await see(page, "from another build");
  await page.goto(url.slice(0, -20));
  await see(page, "This link is damaged");
}

async function snapshot({ page }: Visit): Promise<void> {
  await expectOutput(page, "put taken along-from-the-tab", /OK/);
  await expectOutput(page, "get a --snapshot=x", /the playground lacks/);
  await expectOutput(page, "get a --cacert=x", /no TLS/);
  await type(page, "A", `put long ${"x".repeat(600)}`);
  await expectOutput(page, "get long --count-only -w fields", /"Count" : 0/);
  const [file] = await Promise.all([page.waitForEvent("download"), press(page, "Save a snapshot")]);
  using dir = mkdtempDisposableSync(path.join(tmpdir(), "playground-"));
  const restore = ["snapshot", "restore", await file.path(), "--data-dir", `${dir.path}/data`];
  execFileSync(needProgram("etcdutl", "3.7"), restore, { stdio: "pipe" });
  const check = execFileSync(needProgram("bbolt"), ["check", `${dir.path}/data/member/snap/db`]);
  assert.match(String(check), /OK/);
  assert.ok(readFileSync(`${dir.path}/data/member/snap/db`).includes("along-from-the-tab"));
}

async function mutant({ page }: Visit): Promise<void> {
  const body = await buildWorker("test/playground/rolled-back-worker.ts");
  await page.route("**/worker.js*", (route) =>
    route.fulfill({ body, contentType: "text/javascript" }),
  );
  await page.reload();
  await onEachMember(page, "Freeze");
  await waitForWrites(page, 8);
  await see(page, "No acknowledged write is missing");
  await press(page, "Pause");
  await onEachMember(page, "Cut the power");
  await press(page, "Heal all");
  await press(page, "10×");
  await press(page, "Resume");
  await see(page, "Acknowledged writes missing");
}

async function phone({ page, look }: Visit): Promise<void> {
  await press(page, "New: 5 members");
  await page.locator(".member").nth(4).click();
  await press(page, "Hang the disk");
  await press(page, "Cut the link m1–m3");
  await see(page, "Disk hangs");
  await press(page, "Pause");
  await press(page, "中文");
  await look("phone");
}

/** Opens a link whose run ends at time 0, and pauses. */
async function openPaused(page: Page, seed: number): Promise<void> {
  await press(page, "Share");
  const [base, version] = (await page.getByLabel("Link", { exact: true }).inputValue()).split(
    /#(.*?)\//,
  );
  const recording = { seed, size: 3, actions: [[0, "writer"]], endMs: 0, logHash: "" } as const;
  await page.goto(`${base}#${fragmentOf(recording, version)}`);
  await see(page, "The replay has ended");
  await press(page, "Pause");
}

type Button = { click(): void };

/** Runs in the page, because a button may be gone before a click from outside reaches it. */
function clickSome(buttons: Button[], fractions: number[]): void {
  for (const fraction of fractions) buttons[Math.floor(fraction * buttons.length)]?.click();
}

/** At the small size, time passes only by the button Step, so that real time decides nothing. */
async function randomClicks({ page, options: { seed, size } }: Visit): Promise<void> {
  const prng = new Prng(seed);
  const endMs = performance.now() + FULL_CLICKING_MS;
  // These buttons leave the run and its writer in place, so the last check covers all writes.
  const buttons = page.locator(
    size === "full" ? ".stage button" : ".picture button, .faults button",
  );
  const resume = page.getByRole("button", { name: "Resume" });
  const step = page.getByRole("button", { name: "Step" });
  await openPaused(page, seed);
  await press(page, "10×");
  let clicks = 0;
  for (; size === "full" ? performance.now() < endMs : clicks < CI_CLICKS; clicks++) {
    if (prng.chance(0.2)) await type(page, prng.pick(["A", "B"]), randomLine(prng));
    else if (prng.chance(0.15)) await press(page, prng.pick(["Heal all", "Heal all", "10×"]));
    else await buttons.evaluateAll(clickSome, [prng.float()]);
    await (size === "full"
      ? resume.evaluateAll(clickSome, [0])
      : step.evaluateAll(clickSome, [0, 0, 0, 0]));
    assert.equal(await page.getByText(/writes missing|playground has stopped/).count(), 0);
  }
  for (const button of ["Stop writing", "Heal all", "10×"]) await press(page, button);
  await resume.evaluateAll(clickSome, [0]);
  await eventually(async () => {
    const { acknowledged, judged } = await writerCounts(page);
    assert.equal(judged, acknowledged, "each acknowledged write was read back");
  });
  console.log(`${clicks} clicks: ${await page.locator(".verdict").innerText()}`);
}

const NARROW = { viewport: { width: 1024, height: 768 } };
/** What a browser leaves of a screen of 1366 × 768. */
const LAPTOP = { viewport: { width: 1366, height: 657 } };
const PHONE = { viewport: { width: 390, height: 844 }, hasTouch: true };
const SCENARIOS: readonly Scenario[] = [
  { name: "lesson: replication", run: replication },
  { name: "lesson: election", run: election, screen: { colorScheme: "dark" } },
  { name: "lesson: minority", run: minority, screen: LAPTOP },
  { name: "lesson: watch", run: watch, screen: NARROW },
  { name: "lesson: lease", run: lease, screen: { colorScheme: "dark", reducedMotion: "reduce" } },
  { name: "lesson: its address, and the link from the Chinese site", run: address },
  { name: "lesson: on a phone", run: lessonOnPhone, screen: PHONE },
  { name: "a link repeats its run at any speed", run: link },
  { name: "etcdutl restores the snapshot", run: snapshot },
  { name: "older disks turn the check red", run: mutant },
  {
    name: "a phone",
    run: phone,
    screen: { viewport: { width: 375, height: 740 }, hasTouch: true },
  },
  { name: "random clicks", run: randomClicks },
];

async function look(page: Page, name: string, screenshots: string | undefined): Promise<void> {
  if (screenshots)
    await page.screenshot({ path: path.join(screenshots, `${name}.png`), fullPage: true });
  await page.evaluate(axe.source);
  const { violations } = await page.evaluate<axe.AxeResults>(
    "axe.run({ preload: false, resultTypes: ['violations'] })",
  );
  const found = violations.map(
    ({ id, nodes }) => `${id}: ${nodes[0].html} ${nodes[0].failureSummary}`,
  );
  assert.deepEqual(found, [], `accessibility of ${name}`);
  assert.ok(await page.evaluate("document.documentElement.scrollWidth <= innerWidth"), "it fits");
}

/** `--only` selects scenarios, and `--screenshots DIR` saves a picture of each lesson. */
export async function run(options: LongOptions): Promise<LongResult> {
  const { args } = options;
  const option = (name: string) => (args.includes(name) ? args[args.indexOf(name) + 1] : undefined);
  const only = new RegExp(option("--only") ?? (options.size === "ci" ? IN_CI : ""));
  const files = await buildPlayground();
  const bytes = [...files.values()].reduce((sum, text) => sum + gzipSync(text).length, 0);
  assert.ok(bytes <= PAGE_BYTES_MAX, `the page has ${bytes} bytes after gzip`);
  const { server, url } = await servePlayground(files, 0);
  await using _server = server;
  await using browser = await launchChromium();
  const result = { passed: 0, failed: 0 };
  for (const scenario of SCENARIOS) {
    if (!only.test(scenario.name)) continue;
    const viewport = { width: 1280, height: 860 };
    await using page = await browser.newPage({ viewport, locale: "en-US", ...scenario.screen });
    const problems: string[] = [];
    page.setDefaultTimeout(WAIT_MS);
    page.on("pageerror", (error) => problems.push(String(error.stack)));
    page.on("console", (message) => message.type() === "error" && problems.push(message.text()));
    try {
      // The page draws the seed of a new cluster.
      await page.addInitScript(`crypto.getRandomValues = () => [${options.seed}]`);
      await page.goto(url);
      if (!scenario.name.startsWith("lesson")) await press(page, "Explore on your own");
      await scenario.run({
        page,
        options,
        look: (name) => look(page, name, option("--screenshots")),
      });
      assert.deepEqual(problems, []);
      result.passed += 1;
      console.log(`ok     ${scenario.name}`);
    } catch (error) {
      result.failed += 1;
      console.log(`FAILED ${scenario.name}\n`, error, problems);
      console.log(
        "The page shows:",
        (await page.locator("main").innerText()).replaceAll("\n", " "),
      );
    }
  }
  return result;
}
