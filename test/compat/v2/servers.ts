// Servers and requests for the tests of the v2 API.

import type { TestContext } from "node:test";
import { type Program, spawnServer } from "../../integration/program.ts";
import { freePort } from "../../integration/server-process.ts";
import { until } from "../../until.ts";
import { type ServerProgram, startServer } from "../ctl/servers.ts";

/** A node in a response. */
export interface V2Node {
  readonly key: string;
  readonly value?: string;
  readonly dir?: boolean;
  readonly nodes?: V2Node[];
  readonly modifiedIndex: number;
  readonly createdIndex: number;
}

/** A response of `/v2/keys`. */
export interface V2Answer {
  readonly status: number;
  readonly index: number;
  readonly text: string;
  readonly action?: string;
  readonly node: V2Node;
  readonly prevNode?: V2Node;
  readonly errorCode?: number;
  readonly cause?: string;
}

/** Starts a member with `--enable-v2` for one test. Returns its URL. */
export async function startV2Member(
  t: TestContext,
  program: ServerProgram,
  ...flags: string[]
): Promise<string> {
  const server = await startServer(program, ["--enable-v2", ...flags]);
  t.after(() => server.kill());
  const url = `http://${server.endpoint}`;
  await until(async () => (await fetch(`${url}/v2/keys`)).ok);
  return url;
}

/** Starts `skein v2-proxy` for one test. */
export async function startProxy(
  t: TestContext,
  endpoints: readonly string[],
  ...flags: string[]
): Promise<{ readonly url: string; readonly program: Program }> {
  const address = `127.0.0.1:${await freePort()}`;
  const args = [`--endpoints=${endpoints.join(",")}`, `--listen-addr=${address}`, ...flags];
  const program = spawnServer(["v2-proxy", ...args]);
  t.after(() => program.kill("SIGKILL"));
  await program.saw(/serving the v2 API/);
  return { url: `http://${address}`, program };
}

/**
 * Sends `line`, such as `PUT /a?value=1`, to `/v2/keys`. Resolves when the head of the response has
 * arrived, so a watch is in place by then.
 */
export async function begin(
  url: string,
  line: string,
  login?: string,
): Promise<{ readonly answer: Promise<V2Answer> }> {
  const [method, target, body] = line.split(" ") as [string, string, string?];
  const headers = {
    "content-type": "application/x-www-form-urlencoded",
    ...(login === undefined ? {} : { authorization: `Basic ${btoa(login)}` }),
  };
  const init = { method, headers, body: body ?? null, redirect: "manual" } as const;
  const response = await fetch(`${url}/v2/keys${target}`, init);
  const head = { status: response.status, index: Number(response.headers.get("x-etcd-index")) };
  const parsed = (text: string): V2Answer =>
    ({ ...(text.startsWith("{") ? JSON.parse(text) : {}), ...head, text }) as V2Answer;
  const answer = response.text().then(parsed);
  // A watch may be left open when its test ends.
  answer.catch(() => {});
  return { answer };
}

/** Like `begin`, but waits for the whole response. */
export async function send(url: string, line: string, login?: string): Promise<V2Answer> {
  return (await begin(url, line, login)).answer;
}
