/** Watchers behind the proxy get what a direct client gets, or an error. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { Config } from "../../../src/client/index.ts";
import { encodeWatchCreation } from "../../../src/client/transport/watch-messages.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { until } from "../../until.ts";
import { enableAuth } from "./calls.ts";
import { begin, responsesOf, revisionsOf, type Stage, watch, watchRequest } from "./stage.ts";

/** Long enough for the proxy to ask for the progress of its watchers, which it does each second. */
const REFRESH_MS = 2500;

/** Puts `count` keys directly, and returns their revisions in order. */
async function put({ direct }: Stage, prefix: string, count: number): Promise<number[]> {
  const revisions: number[] = [];
  while (revisions.length < count) {
    const length = Math.min(100, count - revisions.length);
    const puts = Array.from({ length }, (_, at) => direct.kv.put(`${prefix}${at}`, "值"));
    for (const { header } of await Promise.all(puts)) revisions.push(header.revision);
  }
  return revisions.sort((a, b) => a - b);
}

/** Watchers from history get every event, also while they merge with a current one. */
export async function fromHistory(stage: Stage): Promise<void> {
  const current = await watch(stage, "k");
  const written = await put(stage, "k", 3000);
  const starts = [2, 500, 1500, 2];
  const late = [];
  for (const start of starts) late.push(await watch(stage, "k", start));
  await sleep(REFRESH_MS);
  written.push(...(await put(stage, "k", 1)));
  for (const [at, call] of [...late, current].entries()) {
    await until(() => revisionsOf(call).at(-1) === written.at(-1), { what: "the last event" });
    const expected = written.filter((revision) => revision >= (starts[at] ?? 0));
    assert.equal(revisionsOf(call).length, expected.length);
    assert.deepEqual(revisionsOf(call), expected);
  }
  const isNamed = /"version":"3\.4\.\d+".*too old for progress/u.test(stage.proxy.program.stderr);
  assert.equal(isNamed, stage.version === "3.4", "the log names a version that is too old");
}

/** A watcher notices neither an orderly restart nor a crash. */
export async function restarts(stage: Stage): Promise<void> {
  const call = await watch(stage, "k");
  const written: number[] = [];
  for (const signal of ["SIGTERM", "SIGKILL"] as const) {
    written.push(...(await put(stage, "k", 3)));
    await put(stage, "other", 20);
    await sleep(REFRESH_MS);
    await stage.stopEtcd(signal);
    await stage.startEtcd();
    written.push(...(await put(stage, "k", 3)));
  }
  const isOver = () => call.status !== null || revisionsOf(call).at(-1) === written.at(-1);
  await until(isOver, { what: "the last event" });
  assert.equal(call.status, null);
  assert.deepEqual(revisionsOf(call), written);
  assert.ok(responsesOf(call).every(({ canceled }) => !canceled));
}

/** A watcher's last event has revision 3. The store is at 208, and is restored to 8. */
export async function restore(stage: Stage): Promise<void> {
  const call = await watch(stage, "k");
  await put(stage, "k", 2);
  await put(stage, "other", 5);
  const goBack = await stage.backUp();
  await put(stage, "other", 200);
  await sleep(REFRESH_MS);
  await goBack();
  assert.deepEqual(await put(stage, "k", 2), [9, 10]);
  const hasEnded = (): boolean => {
    assert.equal(call.status, null);
    return responsesOf(call).at(-1)!.compactRevision > 0;
  };
  await until(() => hasEnded() || revisionsOf(call).length === 4, { what: "events or an error" });
  assert.deepEqual(revisionsOf(call), hasEnded() ? [2, 3] : [2, 3, 9, 10]);
}

/** After the restore, etcd holds every call with the watcher's token, which is from the future. */
export async function restoreWithUsers(stage: Stage): Promise<void> {
  await enableAuth(stage);
  const goBack = await stage.backUp();
  await put(stage, "other", 200);
  const wire = await stage.wire("proxy");
  const request = pb.encodeAuthenticateRequestToBytes({ name: "root", password: "secret" });
  const { messages } = begin(wire, "etcdserverpb.Auth/Authenticate", request);
  await until(() => messages.length > 0, { what: "the login" });
  const { token } = pb.decodeAuthenticateResponse(messages[0]!, 0, messages[0]!.length);
  const call = begin(wire, "etcdserverpb.Watch/Watch", watchRequest("k"), { token });
  await until(() => call.messages.length > 0, { what: "the created watcher" });
  await goBack();
  await until(() => responsesOf(call).at(-1)!.compactRevision > 0, { what: "the error" });
}

/** The `Config` recipe shows the restored value, as it does on a direct connection. */
export async function configAfterRestore(stage: Stage): Promise<void> {
  await stage.direct.kv.put("web/colour", "restored");
  const goBack = await stage.backUp();
  const open = (route: "direct" | "proxy") =>
    Config.open(stage.client(route), "web", { defaults: { colour: "" }, onError() {} });
  const configs = [await open("direct"), await open("proxy")];
  const show = (colour: string) =>
    until(() => configs.every(({ value }) => value.colour === colour), { what: colour });
  await stage.direct.kv.put("web/colour", "lost");
  await show("lost");
  await put(stage, "other", 20);
  await sleep(REFRESH_MS);
  await goBack();
  await show("restored");
  await stage.direct.kv.put("web/colour", "new");
  await show("new");
}

/** The proxy's `--max-watches` in the scenario of that limit. */
export const WATCHES_MAX = 200;

/** A client with too many watches loses some to another client, and etcd has no more of them. */
export async function manyWatches(stage: Stage): Promise<void> {
  const heavy = await watch(stage, "h0/");
  for (let at = 1; at < 2 * WATCHES_MAX; at++) heavy.send(watchRequest(`h${at}/`));
  await until(() => heavy.messages.length === 3 * WATCHES_MAX, { what: "the answers" });
  const ended = () => responsesOf(heavy).filter((each) => each.compactRevision > 0).length;
  assert.equal(ended(), WATCHES_MAX);
  const light = await watch(stage, "light");
  const revisions = await put(stage, "light", 1);
  await until(() => revisionsOf(light).length > 0, { what: "the light client's event" });
  assert.deepEqual(revisionsOf(light), revisions);
  await until(() => ended() === WATCHES_MAX + 1, { what: "one lost watcher" });
  assert.equal(heavy.status, null);
  await until(() => stage.proxy.program.stderr.includes("--max-watches"), { what: "the log" });
}

/** A response of 36 MB, which is more than a ninth of the proxy's memory, ends only its watcher. */
export async function largeResponse(stage: Stage): Promise<void> {
  const call = await watch(stage, "small");
  const range = { key: Buffer.from("large"), rangeEnd: Buffer.from("large~") };
  call.send(encodeWatchCreation({ ...range, filters: [0], prevKv: true }));
  await until(() => call.messages.length === 2, { what: "the second watcher" });
  const { kv } = stage.direct;
  for (let at = 0; at < 30; at++) await kv.put(`large${at}`, new Uint8Array(1_200_000));
  const { header } = await kv.delete("large", { prefix: true });
  await until(() => call.messages.length === 3 || call.status !== null, { what: "the end" });
  assert.equal(call.status, null);
  assert.equal(responsesOf(call)[2]!.compactRevision, header.revision + 1);
  const revisions = await put(stage, "small", 1);
  await until(() => revisionsOf(call).length > 0, { what: "the other watcher's event" });
  assert.deepEqual(revisionsOf(call), revisions);
}

/** The backup has no users. Yet etcd 3.4.23 then holds each call with a token from the future. */
export async function restoreWithoutUsers(stage: Stage): Promise<void> {
  const goBack = await stage.backUp();
  await put(stage, "other", 200);
  await enableAuth(stage);
  const client = stage.client("direct", { auth: { username: "root", password: "secret" } });
  await client.kv.put("other", "");
  await goBack();
  assert.equal(await client.kv.get("other"), null);
}
