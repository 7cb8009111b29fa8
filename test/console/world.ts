/** A cluster, and a Chromium to look at it. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import path from "node:path";
import axe from "axe-core";
import { type Browser, type BrowserContext, chromium, type Page } from "playwright-core";
import { Client, type ClientOptions } from "../../src/client/index.ts";
import { type Process, ProcessCluster } from "../compat/cluster/processes.ts";
import { eventually as repeat } from "../until.ts";
import { startConsole } from "./skeinctl.ts";

/** Only a failing test waits this long. */
export const WAIT_MS = 45_000;
/** The default of --max-txn-ops. */
const TXN_OPS = 128;
export const PASSWORD = "secret";
export const MEMBER_FLAGS = ["--bcrypt-cost=4", "--unsafe-no-fsync", "--election-timeout=2000"];
export const VIEWS = "overview keys watch leases locks services insight access operations".split(
  " ",
);

/** A response of the gateway, with the fields that the tests read. */
export interface Answer {
  readonly header: { readonly member_id: string; readonly revision: string };
  readonly kvs?: readonly { readonly value?: string; readonly lease?: string }[];
  readonly [field: string]: unknown;
}

export function base64(bytes: string | Buffer): string {
  return Buffer.from(bytes).toString("base64");
}

/** Repeats `attempt` until it does not throw, with a pace and a limit for a browser. */
export function eventually<T>(attempt: () => Promise<T> | T): Promise<T> {
  return repeat(attempt, { timeoutMs: WAIT_MS, intervalMs: 100 });
}

/** Starts Chromium, in which every name below `.example` leads to this machine. */
export function launchChromium(...flags: string[]): Promise<Browser> {
  const executablePath = (process.env["PATH"] ?? "")
    .split(path.delimiter)
    .flatMap((folder) =>
      ["chromium", "chromium-browser", "google-chrome"].map((name) => path.join(folder, name)),
    )
    .find(existsSync);
  if (executablePath === undefined)
    throw new Error("Chromium is missing: apt-get install chromium");
  return chromium.launch({
    executablePath,
    // Chromium's sandbox refuses to run as root.
    chromiumSandbox: process.getuid?.() !== 0,
    args: [
      "--disable-background-networking",
      ...flags,
      "--disable-gpu",
      "--no-proxy-server",
      "--host-resolver-rules=MAP *.example 127.0.0.1",
    ],
  });
}

export class World {
  /** Like `home`, it is set only within `withMembers`. */
  cluster!: ProcessCluster;
  /** Errors of scripts and violations of the content security policy, on any page. */
  readonly problems: string[] = [];
  /** Where `look` saves screenshots, if anywhere. */
  screenshots: string | undefined;
  /** The further widths, in px, at which `look` checks that no table is cut off. */
  widths: readonly number[] = [];
  /** The member that pages and calls use. */
  home!: Process;
  /** The start of the names of screenshots. */
  label = "";
  readonly browser: Browser;
  /** Set while pages and calls go through `skeinctl console`. */
  #skeinctl: { readonly base: string; readonly access: ClientOptions } | null = null;
  #token = "";

  constructor(browser: Browser) {
    this.browser = browser;
  }

  /** Runs `work` with three new members, whose built-in console the pages use. */
  async withMembers(work: () => Promise<void>): Promise<void> {
    const options = { flags: MEMBER_FLAGS, newcomers: 1 };
    this.cluster = await ProcessCluster.start(["skein", "skein", "skein"], options);
    this.home = this.cluster.members[0]!;
    try {
      await work();
    } finally {
      await this.cluster.stop();
    }
  }

  /** Runs `work` with pages and calls that go through a new `skeinctl console`. */
  async through(access: ClientOptions, work: () => Promise<void>, ...flags: string[]) {
    const { endpoints, tls, auth } = access;
    if (tls) flags.push(`--cacert=${tls.caFile}`, `--cert=${tls.certFile}`, `--key=${tls.keyFile}`);
    if (auth) flags.push(`--user=${auth.username}:${auth.password}`);
    await using running = await startConsole(`--endpoints=${String(endpoints)}`, ...flags);
    const outer = this.#skeinctl;
    this.#skeinctl = { base: running.base, access };
    this.#token = "";
    await work().finally(() => (this.#skeinctl = outer));
    await this.closePages();
  }

  /** The URL below which the console and the gateway are. */
  get origin(): string {
    return this.#skeinctl?.base ?? `http://${this.home.endpoint}`;
  }

  /** A new client of the cluster that the pages show. */
  connect(): Client {
    const auth = { username: "root", password: PASSWORD };
    return new Client(this.#skeinctl?.access ?? { endpoints: [this.home.endpoint], auth });
  }

  /** Runs `work` with a new single member, without authentication, as `home`. */
  async withOwnMember(work: (cluster: ProcessCluster) => Promise<void>): Promise<void> {
    const cluster = await ProcessCluster.start(["skein"]);
    const home = this.home;
    this.home = cluster.members[0]!;
    try {
      await eventually(() => this.get("a"));
      await work(cluster);
    } finally {
      this.home = home;
      await cluster.stop();
    }
  }

  /** Calls the gateway as root, as another client would. */
  async call(method: string, request: object = {}, member = this.home): Promise<Answer> {
    const base = this.#skeinctl?.base ?? `http://${member.endpoint}`;
    const response = await fetch(`${base}/v3/${method}`, {
      method: "POST",
      body: JSON.stringify(request),
      headers: this.#token === "" ? {} : { authorization: this.#token },
    });
    const text = await response.text();
    if (response.ok) return JSON.parse(text) as Answer;
    if (!/user name is empty|invalid auth token/.test(text)) throw new Error(`${method}: ${text}`);
    this.#token = "";
    const login = await this.call(
      "auth/authenticate",
      { name: "root", password: PASSWORD },
      member,
    );
    this.#token = login["token"] as string;
    return this.call(method, request, member);
  }

  put(key: string | Buffer, value: string | Buffer, lease = "0"): Promise<Answer> {
    return this.call("kv/put", { key: base64(key), value: base64(value), lease });
  }

  async putAll(keys: readonly string[]): Promise<void> {
    const puts = keys.map((key) => ({ request_put: { key: base64(key), value: base64("v") } }));
    const lane = async (): Promise<void> => {
      while (puts.length > 0) await this.call("kv/txn", { success: puts.splice(0, TXN_OPS) });
    };
    await Promise.all(Array.from({ length: 16 }, lane));
  }

  /** The keys `many/000000` and up, which the first call writes. */
  async manyKeys(isFull: boolean): Promise<string[]> {
    const length = isFull ? 100_000 : 2000;
    const keys = Array.from({ length }, (_, at) => `many/${String(at).padStart(6, "0")}`);
    if ((await this.get(keys[0]!)) === undefined) await this.putAll(keys);
    return keys;
  }

  /** The value as Latin-1, or undefined if the key does not exist. */
  async get(key: string | Buffer): Promise<string | undefined> {
    const { kvs } = await this.call("kv/range", { key: base64(key) });
    return kvs && atob(kvs[0]!.value ?? "");
  }

  /** Returns the lease's id in decimal and in hex. */
  async grant(ttl = 3600): Promise<[string, string]> {
    const id = (await this.call("lease/grant", { TTL: ttl }))["ID"] as string;
    return [id, BigInt(id).toString(16)];
  }

  /** Adds a user with a role of the same name. */
  async addUser(name: string, perm?: object): Promise<void> {
    await this.call("auth/user/add", { name, password: PASSWORD });
    await this.call("auth/role/add", { name });
    await this.call("auth/user/grant", { user: name, role: name });
    if (perm !== undefined) await this.call("auth/role/grant", { name, perm });
  }

  /** Opens an address such as `keys?key=a` in a new browser profile. */
  async open(
    address: string,
    user: string | null = "root",
    context?: BrowserContext,
  ): Promise<Page> {
    context ??= await this.browser.newContext({
      viewport: { width: 1280, height: 860 },
      locale: "en-US",
    });
    const page = await context.newPage();
    page.setDefaultTimeout(WAIT_MS);
    page.on("pageerror", (error) => this.problems.push(String(error.stack)));
    page.on("console", (message) => {
      if (/Content Security Policy|Trusted/.test(message.text()))
        this.problems.push(message.text());
    });
    await page.goto(`${this.origin}/console/#/${address}`);
    if (user !== null && this.#skeinctl === null) {
      await logIn(page, user, PASSWORD);
      await page.getByRole("navigation").waitFor();
    }
    return page;
  }

  async closePages(): Promise<void> {
    await Promise.all(this.browser.contexts().map((context) => context.close()));
  }

  /** Checks the accessibility of what the page shows, and saves a screenshot if so configured. */
  async look(page: Page, name: string): Promise<void> {
    await page.locator(".loading").first().waitFor({ state: "detached" });
    await this.#screenshot(page, name);
    if (await page.evaluate("window.axe === undefined")) await page.evaluate(axe.source);
    const { violations } = await page.evaluate<axe.AxeResults>(
      "axe.run({ preload: false, resultTypes: ['violations'] })",
    );
    const serious = violations
      .filter(({ impact }) => impact === "serious" || impact === "critical")
      .map(({ id, nodes }) => `${id}: ${nodes[0]!.html} ${nodes[0]!.failureSummary}`);
    assert.deepEqual(serious, [], `accessibility of ${name}`);
    if ((await page.locator(".table").count()) > 0) await this.#checkTables(page, name);
  }

  async #checkTables(page: Page, name: string): Promise<void> {
    const size = page.viewportSize()!;
    for (const width of this.widths) {
      await page.setViewportSize({ ...size, width });
      const hidden =
        await page.evaluate<number>(`Math.max(...[...document.querySelectorAll(".table")]
        .map((each) => each.scrollWidth - each.clientWidth))`);
      if (hidden > 0) this.problems.push(`at ${width} px, a table of ${name} hides ${hidden} px`);
      await this.#screenshot(page, `${name}-at-${width}`);
    }
    await page.setViewportSize(size);
  }

  async #screenshot(page: Page, name: string): Promise<void> {
    if (this.screenshots === undefined) return;
    await page.screenshot({ path: path.join(this.screenshots, `${this.label}-${name}.png`) });
  }
}

export async function logIn(page: Page, user: string, password: string): Promise<void> {
  await page.getByLabel("User name").fill(user);
  await page.getByLabel("Password").fill(password);
  await page.keyboard.press("Enter");
}

export async function see(page: Page, text: string | RegExp): Promise<void> {
  await page.getByText(text).first().waitFor();
}

/** Goes to another address without loading the page again, and waits until it is drawn. */
export async function go(page: Page, address: string): Promise<void> {
  await page.evaluate(`location.hash = ${JSON.stringify(`#/${address}`)}`);
  await page.evaluate("new Promise((done) => requestAnimationFrame(() => setTimeout(done)))");
}

/** Clicks a button, in the table row with the text `row` if that is given. */
export async function press(page: Page, name: string, row?: string): Promise<void> {
  const scope = row === undefined ? page : page.getByRole("row").filter({ hasText: row });
  await scope.getByRole("button", { name, exact: true }).first().click();
}

/** Fills the open dialog's fields by label, and submits it. */
export async function submit(page: Page, fields: Record<string, string> = {}): Promise<void> {
  const dialog = page.getByRole("dialog");
  for (const [label, text] of Object.entries(fields))
    await dialog.getByLabel(new RegExp(`^${label}`)).fill(text);
  await dialog.locator("button:not([type])").click();
}

/** Like `submit`, and waits for success. */
export async function confirm(page: Page, fields: Record<string, string> = {}): Promise<void> {
  await submit(page, fields);
  await page.getByRole("dialog").waitFor({ state: "detached" });
}

/** Confirms the open dialog, and returns the path of the file that the browser downloads. */
export async function downloaded(page: Page): Promise<string> {
  const [download] = await Promise.all([page.waitForEvent("download"), confirm(page)]);
  return download.path();
}

export interface Scenario {
  readonly name: string;
  /** It needs only etcd's API and one user, so it runs in every deployment. */
  readonly isPortable?: true;
  /** CI runs it on the secure cluster. It must wait only for outcomes, and let no lease expire. */
  readonly isInCi?: true;
  run(world: World, isFull: boolean): Promise<unknown>;
}
