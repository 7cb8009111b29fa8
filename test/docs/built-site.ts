/** Builds the site for a path below a domain's root, and visits it in Chromium. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync, statSync } from "node:fs";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import path from "node:path";
import type { Page } from "playwright-core";
import lessons from "../../playground/page/lessons.json" with { type: "json" };
import { launchChromium } from "../console/world.ts";
import { ROOT, withTempDir } from "../integration/program.ts";
import { QUERIES } from "./queries.ts";

const BASE = "/some/path/";
const WORKFLOW_ENV = { GITHUB_SERVER_URL: "https://example.com", GITHUB_REPOSITORY: "ann/skein" };
const REPOSITORY = "https://example.com/ann/skein";
/** Only a failing test waits this long. */
const WAIT_MS = 120_000;
/** A reader sees this many results without scrolling. */
const FIRST_RESULTS = 3;
/** The folder of each language on the site. */
const FOLDERS = { en: "", zh: "zh/" } as const;
const LINK = /(?<=<[a-z]+(?: [^<>]*)? (?:href|src)=")[^"]*/g;
const ID = /(?<= id=")[^"]*/g;
const TYPES: Readonly<Record<string, string>> = {
  ".html": "text/html",
  ".js": "text/javascript",
  ".css": "text/css",
  ".svg": "image/svg+xml",
};

/** Serves `dir` below `BASE`. Like a static host, it has nothing else and guesses nothing. */
async function serve(dir: string): Promise<Server> {
  const server = createServer(({ url = "" }, response) => {
    const route = decodeURIComponent(url.split("?")[0]).replace(/\/$/, "/index.html");
    const file = path.join(dir, route.slice(BASE.length));
    if (!route.startsWith(BASE) || !statSync(file, { throwIfNoEntry: false })?.isFile()) {
      return response.writeHead(404).end();
    }
    const type = TYPES[path.extname(file)] ?? "text/plain";
    return response.writeHead(200, { "content-type": type }).end(readFileSync(file));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return server;
}

/** Follows the site's links from `starts`, and returns those whose file or anchor is missing. */
async function brokenLinks(root: string, starts: readonly string[]): Promise<string[]> {
  // Each link, with a page that has it. The map grows during the loop.
  const links = new Map(starts.map((link) => [link, "the start"]));
  const anchors = new Map<string, Set<string> | undefined>();
  const broken: string[] = [];
  for (const [link, source] of links) {
    if (!link.startsWith(new URL("/", root).href)) continue;
    const [file, anchor] = link.split("#");
    if (!anchors.has(file)) {
      const response = await fetch(file);
      const body = await response.text();
      const html = response.headers.get("content-type") === "text/html" ? body : "";
      anchors.set(file, response.ok ? new Set(body.match(ID)) : undefined);
      for (const target of html.match(LINK) ?? []) links.set(new URL(target, file).href, file);
    }
    const ids = anchors.get(file);
    // The playground reads its fragment itself.
    const needsAnchor = Boolean(anchor) && !file.endsWith("/playground/");
    if (ids === undefined || (needsAnchor && !ids.has(decodeURIComponent(anchor)))) {
      broken.push(`${link} in ${source}`);
    }
  }
  console.log(`followed ${links.size} links to ${anchors.size} files`);
  return broken;
}

/** Does a lesson from its address, and returns the links that the playground then shows. */
async function doLesson(page: Page, root: string): Promise<string[]> {
  await page.goto(`${root}playground/#lesson=replication`);
  for (const [at, step] of lessons.replication.en.steps.entries()) {
    await page.locator(".go").click();
    await page.locator(".dots .done").nth(at).waitFor();
    console.log(`did the step "${step.do}"`);
  }
  const links = await page.evaluate<string[]>("Array.from(document.links, (a) => a.href)");
  assert.ok(links.includes(root + lessons.replication.en.page), "the lesson links to its page");
  return links;
}

/** Types each query into the search box, and returns those whose page is not among the first. */
async function missedQueries(page: Page, root: string): Promise<string[]> {
  const missed: string[] = [];
  for (const language of ["en", "zh"] as const) {
    const home = root + FOLDERS[language];
    await page.goto(home);
    // The button works only after Vue has taken the page over.
    await page.waitForFunction("document.querySelector('#app').__vue_app__");
    await page.locator("#local-search button").click();
    const results = page.locator(".VPLocalSearchBox a.result");
    for (const [query, wanted] of Object.entries(QUERIES[language])) {
      await page.locator("#localsearch-input").fill("");
      await results.first().waitFor({ state: "detached" });
      await page.locator("#localsearch-input").fill(query);
      await results.first().waitFor();
      const links = await page.evaluate<string[]>(
        "Array.from(document.querySelectorAll('a.result'), (a) => a.href)",
      );
      const first = links.slice(0, FIRST_RESULTS).map((link) => decodeURI(link.replace(home, "")));
      if (first.some((link) => link.startsWith(`${wanted}.html`))) continue;
      missed.push(`"${query}" finds ${first.join(", ")}`);
    }
  }
  return missed;
}

/** The playground remembers its language, so this comes after the English lesson. */
async function openPlaygroundFromItsPage(page: Page, root: string): Promise<void> {
  for (const [language, folder] of Object.entries(FOLDERS)) {
    await page.goto(`${root}${folder}tutorial/playground.html`);
    await page.locator('.vp-doc a[href*="playground/#"]').click();
    await page.locator(".member").first().waitFor();
    assert.match((await page.locator("html").getAttribute("lang"))!, new RegExp(`^${language}`));
  }
}

async function visit(root: string): Promise<void> {
  await using browser = await launchChromium();
  const page = await browser.newPage({ locale: "en-US" });
  page.setDefaultTimeout(WAIT_MS);
  const problems: string[] = [];
  page.on("pageerror", (error) => problems.push(String(error.stack)));
  page.on("response", (response) => response.status() === 404 && problems.push(response.url()));

  for (const route of ["", "zh/", "tutorial/install.html", "zh/tutorial/install.html"]) {
    await page.goto(root + route);
    const text = await page.locator("body").innerText();
    if (!text.includes(`git clone ${REPOSITORY} `)) problems.push(`/${route} lacks the address`);
  }
  problems.push(...(await missedQueries(page, root)));
  const lessonPages = Object.values(lessons).flatMap(({ en, zh }) => [en.page, zh.page]);
  const starts = [root, ...lessonPages.map((route) => root + route)];
  problems.push(...(await brokenLinks(root, [...starts, ...(await doLesson(page, root))])));
  await openPlaygroundFromItsPage(page, root);
  assert.deepEqual(problems, []);
}

/**
 * Checks the site's links, its search and a lesson. It needs Chromium, and npm's registry for the
 * first build.
 * @throws AssertionError with all faults that it has found.
 */
export function checkBuiltSite(): Promise<void> {
  return withTempDir(async (dir) => {
    execFileSync("npm", ["run", "--silent", "docs", "--", "--base", BASE, "--out", dir], {
      cwd: ROOT,
      env: { ...process.env, ...WORKFLOW_ENV },
      stdio: "inherit",
    });
    await using server = await serve(dir);
    await visit(`http://127.0.0.1:${(server.address() as AddressInfo).port}${BASE}`);
  });
}
