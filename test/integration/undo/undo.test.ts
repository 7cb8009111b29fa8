// The cases that random histories (suite.ts) do not reach.

import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { test, type TestContext } from "node:test";
import { parseAllDocuments } from "yaml";
import { startMember } from "../../../src/embed/embedded-member.ts";
import { json, pod, secret, TERMINATING } from "../../../src/kubernetes/testing/objects.ts";
import { waitFor } from "../../until.ts";
import { Rig } from "../backup/rig.ts";
import { ctl, type User } from "./ctl.ts";

/** It gives all clusters the same id, as if one was emptied. Nothing connects to it. */
const PEER_URL = "http://127.0.0.1:1";

/** A member where `p/a` and `p/b` were as `value` at revision 3, and were then deleted. */
async function afterMistake(t: TestContext, value = "v", flags = {}) {
  const member = await startMember({
    inMemory: true,
    listenClientUrls: ["http://127.0.0.1:0"],
    initialAdvertisePeerUrls: [PEER_URL],
    flags: { "initial-cluster-token": "undo", ...flags },
  });
  t.after(() => member.close());
  const client = member.client();
  const endpoints = member.clientUrls;
  const { id } = await client.lease.grant(3600, { id: 7n });
  await client.kv.put("p/a", value);
  await client.kv.put("p/b", value, { lease: id });
  await client.kv.delete("p/", { prefix: true });
  const expect = async (line: string, code: number, pattern: RegExp, user?: User) => {
    const outcome = await ctl(endpoints[0]!, line.split(" "), user);
    assert.match(outcome.text, pattern);
    assert.equal(outcome.code, code, outcome.text);
    return outcome.text;
  };
  return { client, endpoints, expect, keys: () => client.kv.keys("p/") };
}

const UNDO = "undo --prefix p/ --to-revision 3";

function yesAfter(work: () => Promise<unknown>): User {
  return { answer: () => work().then(() => "y") };
}

test("endpoints of two clusters are refused, and a dead one is left out", async (t) => {
  const { endpoints, keys } = await afterMistake(t);
  const other = await afterMistake(t, "other", { "initial-cluster-token": "other" });
  const args = `${UNDO} --yes`.split(" ");
  const mixed = await ctl(`${endpoints[0]},${other.endpoints[0]}`, args);
  assert.match(mixed.text, /the endpoints are of different clusters/);
  assert.deepEqual(await keys(), []);
  assert.deepEqual(await other.keys(), []);
  assert.equal((await ctl(`${PEER_URL},${endpoints[0]}`, args)).code, 0);
  assert.equal((await keys()).length, 2);
});

test("nothing is written without consent, or with a wrong goal", async (t) => {
  const { expect, keys } = await afterMistake(t, "v", { "max-txn-ops": 1 });
  await expect(`${UNDO} --dry-run --yes`, 0, /^\+ p\/a v\n[^]*too large for one transaction/);
  await expect(UNDO, 1, /add --yes/);
  await expect(UNDO, 1, /not confirmed/, { answer: () => Promise.resolve("") });
  const stop = new AbortController();
  const answer = () => new Promise<string>(() => stop.abort());
  await expect(UNDO, 1, /interrupted/, { answer, interruption: stop.signal });
  await expect("undo p/a --yes --to-revision 0", 128, /at least 1/);
  await expect("undo p/a --yes --to-revision 9", 1, /future revision/);
  await expect("undo p/a --yes --to-time 10m", 128, /add --from/);
  assert.deepEqual(await keys(), []);
});

test("the question names the endpoint that would get the writes", async (t) => {
  const { expect, endpoints } = await afterMistake(t);
  const text = await expect(UNDO, 1, /not confirmed/);
  assert.ok(text.includes(`Apply these changes to ${endpoints[0]}? [y/N]`), text);
});

test("a held lock is left out, and the preview warns of a forgotten --prefix", async (t) => {
  const { client, expect } = await afterMistake(t);
  for (const key of ["p/b", "p/lock/7"]) await client.kv.put(key, "", { lease: 7n });
  await expect(`${UNDO} --yes`, 6, /! p\/lock\/7 is left out: a live lease holds it/);
  assert.deepEqual(await client.kv.getAllText("p/"), { "p/a": "v", "p/b": "v", "p/lock/7": "" });
  await expect(`${UNDO} --dry-run --force`, 0, /takes 1 key from a live lease/);
  await expect("undo p/ --to-revision 3", 0, /Nothing to undo.*add --prefix/);
});

test("an undo that was previewed as atomic is split only after a second question", async (t) => {
  const { expect, keys } = await afterMistake(t, "v".repeat(900), { "max-request-bytes": 1500 });
  const answers = ["y", "n"];
  await expect(UNDO, 1, /too large for one/, { answer: () => Promise.resolve(answers.shift()!) });
  await expect(`${UNDO} --yes --max-request-bytes 900`, 6, /p\/a skipped: too large/);
  assert.deepEqual(await keys(), []);
});

test("a lease expires and the history is compacted after the preview", async (t) => {
  const { client, expect, keys } = await afterMistake(t);
  const user = yesAfter(() => Promise.all([client.lease.revoke(7n), client.kv.compact(4)]));
  await expect(UNDO, 6, /p\/b skipped: its lease is gone/, user);
  assert.deepEqual(await keys(), ["p/a"]);
  await expect(UNDO, 1, /compacted.*--from/);
});

test("a plan that does not fit in memory is read again, at the preview's revision", async (t) => {
  const { client, expect, keys } = await afterMistake(t);
  for (let at = 0; at < 34; at++) await client.kv.put(`p/${at}`, Buffer.alloc(2 ** 20));
  await expect(
    UNDO,
    1,
    /Stopped after 0 keys[^]*compacted/,
    yesAfter(() => client.kv.compact(4)),
  );
  const user = yesAfter(() => client.kv.put("p/9", "newer"));
  await expect("undo --prefix p/ --to-revision 4", 6, /Deleted 33 keys/, user);
  assert.deepEqual(await keys(), ["p/9"]);
});

test("access to the prefix is enough, and a delete denial stops the undo", async (t) => {
  const { expect } = await afterMistake(t, "v", { "bcrypt-cost": 4 });
  const setup = [
    "user add root:x",
    "user add u:x",
    "role add r",
    "user grant-role u r",
    "role grant-permission r readwrite p/ --prefix",
    "feature enable delete-denial",
    "role deny-delete r p/a",
    "auth enable",
  ];
  for (const line of setup) await expect(line, 0, /./);
  await expect(`${UNDO} --user u:x --yes`, 0, /Put back 2 keys/);
  const back = "undo --prefix p/ --to-revision 4 --user u:x --yes --force";
  await expect(back, 1, /Stopped after 0 keys\.\n.*permission denied/);
});

test("a backup is read by age, and one of another history only if it is named", async (t) => {
  const rig = new Rig(t);
  const source = await afterMistake(t, "mine");
  const other = await afterMistake(t, "theirs");
  await rig.start(source.endpoints);
  const { id } = await rig.put(source.client, "p/c");
  await rig.stop();
  await source.client.kv.delete("p/c");
  const from = `--from ${rig.location} --temp-dir ${rig.dir} --yes`;
  await source.expect(`undo p/c --to-time 10m ${from}`, 1, /no backup is that old/);
  await source.expect(`undo \xff --to-revision 5 ${from}`, 0, /Nothing to undo/);
  await source.expect(`undo p/c --to-time 10 ${from}`, 128, /such as 10m/);
  await source.expect(`undo p/c --to-time 0s ${from} --dry-run`, 0, /delete\.\n.*undone too/);
  await source.expect(`undo p/c --to-time 0s ${from}`, 0, /Using revision 5 [^]*Put back 1 key/);
  await other.expect(`${UNDO} ${from}`, 1, /of another history.* add --backup/);
  const stranger = await afterMistake(t, "mine", { "initial-cluster-token": "other" });
  await stranger.expect(`${UNDO} ${from}`, 1, /of another cluster/);
  // Both clusters have a lease 7.
  await other.expect(`${UNDO} ${from} --backup ${id}`, 6, /p\/b skipped: its lease is gone/);
  assert.deepEqual(await other.client.kv.getAllText("p/"), { "p/a": "mine" });
  assert.deepEqual(readdirSync(rig.dir), ["target"]);
});

test("a backup of an earlier history is not used unasked, even for an empty range", async (t) => {
  const rig = new Rig(t);
  const earlier = await afterMistake(t, "earlier");
  await rig.start(earlier.endpoints);
  await rig.put(earlier.client, "q/a");
  const { id, end } = await rig.put(earlier.client, "q/b");
  await rig.stop();
  const { client, endpoints, expect } = await afterMistake(t);
  for (let at = 0; at < 5; at++) await client.kv.put("r", "");
  await client.kv.compact(9);
  await rig.start(endpoints);
  await rig.reached(9);
  await rig.stop();
  const from = `--from ${rig.location} --yes`;
  const time = new Date(end.timeMs).toISOString();
  for (const goal of ["--prefix q/ --to-revision 5", `--prefix q/ --to-time ${time}`, "q/a"]) {
    await expect(`undo ${goal} ${from}`, 1, RegExp(`add --backup ${id}`));
  }
  await expect(`undo q/a ${from} --backup ${id}`, 0, /another history[^]*Put back 1 key/);
});

test("a backup that lacks changes is not trusted to have the newest deletion", async (t) => {
  const rig = new Rig(t);
  const { client, endpoints, expect } = await afterMistake(t);
  const namespace = "/registry/namespaces/shop";
  const createAndDelete = async (): Promise<number> => {
    for (const key of ["j", namespace]) await client.kv.put(key, json("n"));
    await client.kv.delete("j");
    return (await client.kv.delete(namespace)).header.revision;
  };
  await rig.start(endpoints);
  await rig.reached(await createAndDelete());
  await rig.stop();
  const lines = ["j", "--namespace shop"].map((s) => `undo ${s} --from ${rig.location} --dry-run`);
  for (const line of lines) assert.doesNotMatch(await expect(line, 0, /began/), /lacks changes/);
  await client.kv.compact(await createAndDelete());
  for (const line of lines) await expect(line, 0, /lacks changes after revision 8, .* at 12/);
});

test("undo and restore warn of a time in a gap of the backup, however short", async (t) => {
  const rig = new Rig(t);
  const { client, endpoints, expect } = await afterMistake(t);
  await rig.start(endpoints);
  await rig.stop();
  await client.kv.put("u/1", "v");
  const timeMs = Date.now();
  await waitFor("a later time", async () => Date.now() > timeMs + 1);
  const time = `--to-time=${new Date(timeMs).toISOString()}`;
  const warns = async (): Promise<void> => {
    await expect(`undo u/1 ${time} --from ${rig.location} --dry-run`, 0, /undone too/);
    const warning = await rig.restored([time, "--allow-gap"], async (_, { err }) => err);
    assert.match(warning, /may be missing/);
  };
  await warns();
  await rig.start(endpoints);
  await rig.put(client, "u/2");
  await rig.stop();
  await warns();
});

test("a backup of any cluster of a federation serves for an undo at any other", async (t) => {
  const rigs = [new Rig(t), new Rig(t)];
  const east = await afterMistake(t, "v", { "federation-name": "east" });
  // This backup's snapshot is from before the federation.
  await rigs[0]!.start(east.endpoints);
  const flags = { "federation-name": "west", "standby-of": east.endpoints[0]! };
  const west = await startMember({
    inMemory: true,
    listenClientUrls: ["http://127.0.0.1:0"],
    flags,
  });
  t.after(() => west.close());
  const { federation, kv } = west.client();
  await waitFor("the seed", async () => (await federation.status()).serving);
  await rigs[1]!.start(west.clientUrls);
  const undoes = async (endpoint: string, { location }: Rig, line = UNDO): Promise<void> => {
    await kv.delete("p/", { prefix: true });
    const { text } = await ctl(endpoint, `${line} --from ${location} --yes`.split(" "));
    assert.match(text, /Put back 2 keys/);
    assert.doesNotMatch(text, /Warning/);
  };
  await undoes(east.endpoints[0]!, rigs[1]!);
  await waitFor("the switch-over", () => federation.switchover("west"));
  const { revision } = (await kv.put("later", "v")).header;
  for (const rig of rigs) {
    await rig.reached(revision);
    await rig.stop();
    await undoes(west.clientUrls[0]!, rig);
    await undoes(west.clientUrls[0]!, rig, `undo --prefix p/ --to-revision ${revision}`);
  }
});

test("get -w yaml decodes objects, and no command shows a Secret unasked", async (t) => {
  const { client, expect } = await afterMistake(t);
  const manifest = '{"apiVersion":"v1","kind":"Secret","stringData":{"a":"hunter"}}';
  const values = [
    pod("web", "on"),
    "plain",
    "\xff",
    secret("hunter"),
    secret("hunter2").slice(0, -1),
    manifest,
  ];
  for (const [at, value] of values.entries())
    await client.kv.put(`p/${at}`, Buffer.from(value, "latin1"));
  const text = await expect("get --prefix p/ -w yaml", 0, /--show-secrets/);
  const documents = parseAllDocuments(text, { version: "1.1" }).map((each): unknown => each.toJS());
  const spec = { containers: [{ name: "web", image: "on" }] };
  assert.deepEqual(documents.slice(0, 3), [
    { apiVersion: "v1", kind: "Pod", metadata: { name: "web", namespace: "shop" }, spec },
    { key: "p/1", value: "plain" },
    { key: "p/2", value: Buffer.of(255) },
  ]);
  assert.doesNotMatch(text + (await expect(`${UNDO} --dry-run`, 0, /Secret/)), /hunter|aHVudGVy/);
  await expect("get p/3 -w yaml --show-secrets", 0, /password: aHVudGVy/);
  for (const value of ["\x7f", "  \n"]) {
    await client.kv.put("q", value);
    await expect("get q -w yaml", 0, /value: !!binary/);
  }
});

test("a namespace comes back from the backup that has the beginning of its deletion", async (t) => {
  const rig = new Rig(t);
  const { client, endpoints, expect } = await afterMistake(t);
  const { kv } = client;
  const key = "/registry/namespaces/shop";
  await kv.put(key, json("n"));
  await rig.start(endpoints);
  await kv.put("/registry/secrets/shop/db", secret("hunter"));
  await kv.put(key, json("n", TERMINATING));
  await kv.delete("/registry/", { prefix: true });
  await kv.compact((await kv.put("a", "")).header.revision);
  await rig.put(client, "b");
  await rig.stop();
  const from = `--from ${rig.location} --yes`;
  await expect(`undo --namespace shop ${from}`, 0, /Put back 2 keys/);
  await expect(`undo --namespace shop ${from}`, 0, /Nothing to undo/);
  await expect(`undo --namespace other ${from}`, 1, /the backup has no active namespace other/);
  await kv.put("/registry/secrets/shop/db", secret("rotated"));
  await kv.delete("/registry/", { prefix: true });
  await expect(`undo --namespace shop ${from}`, 0, /uses that instead/);
  assert.deepEqual(Object.values(await kv.getAllText("/registry/secrets/")), [secret("rotated")]);
});

test("an object comes back by its key from a backup, as it was before its mark", async (t) => {
  const rig = new Rig(t);
  const { client, endpoints, expect } = await afterMistake(t);
  const key = "/registry/persistentvolumes/data";
  await rig.start(endpoints);
  await client.kv.put(key, json("v"));
  await client.kv.put(key, json("v", TERMINATING));
  await client.kv.delete(key);
  await client.kv.compact((await rig.put(client, "b")).end.revision);
  await rig.stop();
  await expect(`undo ${key} --yes`, 1, /If the deletion is compacted/);
  await expect(`undo ${key} --from ${rig.location} --yes`, 0, /Put back 1 key/);
  assert.deepEqual(await client.kv.getAllText(key), { [key]: json("v") });
});

test("an undo that stops halfway prints a command that takes back its part", async (t) => {
  const { client, expect, keys } = await afterMistake(t, "v", {
    "max-txn-ops": 1,
    "bcrypt-cost": 4,
  });
  await client.kv.put("p/c", "kept");
  const setup = [
    "user add root:x",
    "user add u:x",
    "role add r",
    "user grant-role u r",
    "role grant-permission r readwrite p/ --prefix",
    "feature enable delete-denial",
    "role deny-delete r p/c",
    "auth enable",
  ];
  for (const line of setup) await expect(line, 0, /./);
  const text = await expect(`${UNDO} --user u:x --yes`, 1, /Stopped after 2 keys/);
  const commands = Array.from(text.matchAll(/^ {2}skeinctl (.*)/gm), ([, line]) => line!);
  assert.deepEqual(commands, [
    "undo --prefix p/ --take-back 6-",
    "undo --prefix p/ --take-back 6-7",
  ]);
  await expect(`${commands[0]} --user u:x --yes`, 1, /revisions 6-7 \(1 key each\)/);
  await expect(`${commands[1]} --user u:x --yes`, 0, /Deleted 2 keys/);
  await expect("auth disable --user root:x", 0, /./);
  assert.deepEqual(await keys(), ["p/c"]);
});

test("access to the API server's prefix is enough for a namespace, and the way back", async (t) => {
  const { client, expect } = await afterMistake(t, "v", { "bcrypt-cost": 4 });
  await client.kv.put("/registry/namespaces/shop", json("n"));
  await client.kv.delete("/registry/namespaces/shop");
  const setup = [
    "user add root:x",
    "user add u:x",
    "role add r",
    "user grant-role u r",
    "role grant-permission r readwrite /registry/ --prefix",
    "auth enable",
  ];
  for (const line of setup) await expect(line, 0, /./);
  const text = await expect("undo --namespace shop --user u:x --yes", 0, /could not be searched/);
  await expect(`${/^ {2}skeinctl (.*)/m.exec(text)![1]} --user u:x --yes`, 0, /1 to delete/);
});

test("the deletion of an encrypted namespace is not guessed", async (t) => {
  const { client, expect } = await afterMistake(t);
  const key = "/registry/namespaces/shop";
  await client.kv.put(key, "k8s:enc:aescbc:v1:one:active");
  await client.kv.put(key, "k8s:enc:aescbc:v1:one:terminating");
  await client.kv.delete(key);
  await expect("undo --namespace shop --yes --force", 1, /encrypted.* 5, 6, 7\. Add --to-revision/);
  assert.equal(await client.kv.get(key), null);
});
