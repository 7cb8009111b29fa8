import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import os from "node:os";
import { after, before, test } from "node:test";
import { Client } from "../../../src/client/index.ts";
import { startMember } from "../../../src/embed/embedded-member.ts";
import type { FlagValue } from "../../../src/embed/options.ts";
import * as fed from "../../../src/proto/gen/federationpb.ts";
import * as pb from "../../../src/proto/gen/skeinpb.ts";
import { waitFor } from "../../until.ts";
import { Relay } from "./relay.ts";

const NOTHING = new Uint8Array(0);
const ROOT_ONLY = ["Configure", "Remove", "Switchover", "Promote", "Rejoin", "Divergence", "Peer"];
const DENIED = /permission denied/u;

const dir = mkdtempSync(`${os.tmpdir()}/skein-federation-`);
const closers: (() => unknown)[] = [];
let relay: Relay;
let east: Awaited<ReturnType<typeof start>>;
let west: typeof east;

async function start(name: string, more: Record<string, FlagValue>) {
  const flags = {
    "bcrypt-cost": 4,
    "federation-name": name,
    "audit-log": `${dir}/${name}.audit`,
    "federation-user": "root",
    "federation-password-file": `${dir}/password`,
    ...more,
  };
  const listenClientUrls = ["http://127.0.0.1:0"];
  const member = await startMember({ dataDir: `${dir}/${name}`, listenClientUrls, flags });
  closers.push(() => member.close());
  const endpoints = member.clientUrls;
  const as = (username?: string): Client => {
    const auth = username === undefined ? {} : { auth: { username, password: "secret" } };
    const client = new Client({ endpoints, ...auth });
    closers.push(() => client.close());
    return client;
  };
  return { url: endpoints[0]!, root: as("root"), app: as("app"), nobody: as(), as };
}

async function statusOf(client: Client): Promise<pb.FederationStatus> {
  const reply = await client.call("/skeinpb.Federation/Status", NOTHING);
  return pb.decodeFederationStatus(reply, 0, reply.length);
}

async function peer(client: Client, request: Partial<fed.Request>): Promise<fed.Response> {
  const payload = fed.encodeRequestToBytes({ ...fed.createRequest(), ...request });
  const message = pb.encodePeerMessageToBytes({ payload });
  const reply = await client.call("/skeinpb.Federation/Peer", message);
  const inner = pb.decodePeerMessage(reply, 0, reply.length).payload;
  return fed.decodeResponse(inner, 0, inner.length);
}

/** The code and message of a call to the JSON gateway, which a client would repeat. */
async function post(url: string, path: string, body: object): Promise<string> {
  return (await fetch(`${url}/v3/${path}`, { method: "POST", body: JSON.stringify(body) })).text();
}

before(async () => {
  writeFileSync(`${dir}/password`, "secret");
  relay = await Relay.start();
  closers.push(() => relay.close());
  const url = `http://${relay.endpoint}`;
  east = await start("east", { "federation-advertise-urls": url });
  const { auth, settings } = east.root;
  for (const name of ["root", "app"]) {
    await auth.userAdd(name, "secret");
    await auth.roleAdd(name);
    await auth.userGrantRole(name, name);
  }
  await auth.roleGrantPermission("app", { type: "readwrite", key: "app/", prefix: true });
  await auth.enable();
  await settings.featureEnable("delete-denial");
  await settings.roleDenyDelete("app", { key: "app/kept" });
  west = await start("west", { "standby-of": url });
});

after(async () => {
  for (const close of closers.toReversed()) await close();
  rmSync(dir, { recursive: true, force: true });
});

test("a standby without data, and so without users, lets nobody in", async () => {
  const { url, nobody } = west;
  await waitFor("enrolment", async () => (await statusOf(nobody)).name === "west");
  for (const path of ["kv/put", "kv/range", "auth/user/list", "cluster/member/add"]) {
    assert.match(await post(url, path, { key: btoa("a") }), /has no data yet/u, path);
  }
  const requests: fed.Request["request"][] = [
    {
      case: "join",
      value: { id: 7, name: "rogue", urls: [], clusterId: 0n, voters: [], isForced: false },
    },
    { case: "forward", value: { requests: [NOTHING] } },
  ];
  for (const request of requests)
    await assert.rejects(peer(nobody, { request }), /not the primary/u);
  const malformed = pb.encodePeerMessageToBytes({ payload: Uint8Array.of(0xff) });
  await assert.rejects(nobody.call("/skeinpb.Federation/Peer", malformed));
  relay.route(new URL(east.url).host);
  await waitFor("the seed", async () => (await statusOf(west.root)).serving);
  await assert.rejects(nobody.kv.get("a"), /user name is empty/u);
});

test("only root may fence, promote, configure or speak as a cluster", async () => {
  const { lineage } = (await peer(east.root, { request: { case: "hello", value: true } })).view!;
  for (const { root, app, nobody } of [east, west]) {
    for (const method of ROOT_ONLY) {
      const path = `/skeinpb.Federation/${method}`;
      await assert.rejects(app.call(path, NOTHING), DENIED, method);
      await assert.rejects(nobody.call(path, NOTHING), /user name is empty/u, method);
    }
    await assert.rejects(statusOf(nobody), /user name is empty/u);
    await assert.rejects(peer(app, { lineage, epoch: 9 }), DENIED);
    const { epoch, serving } = await statusOf(root);
    assert.deepEqual({ epoch, serving }, { epoch: 1, serving: true });
  }
});

test("a write at a standby has its user's permissions and denials, and is audited", async () => {
  const { kv, lease, auth } = west.app;
  const { id } = await east.root.lease.grant(600);
  await east.root.kv.put("private", "1", { lease: id });
  await kv.put("app/kept", "1");
  await assert.rejects(kv.put("private", "2"), DENIED);
  await assert.rejects(kv.delete("app/kept"), DENIED);
  await assert.rejects(lease.revoke(id), DENIED);
  await assert.rejects(auth.userGrantRole("app", "root"), DENIED);
  await assert.rejects(west.nobody.kv.put("app/kept", "2"), /user name is empty/u);
  for (const key of ["private", "app/kept"])
    assert.equal((await east.root.kv.get(key))?.version, 1);
  await waitFor("the audit record", async () => {
    const lines = readFileSync(`${dir}/west.audit`, "utf8").split("\n");
    return lines.some(
      (line) => /"app"/u.test(line) && /Put/u.test(line) && /app\/kept/u.test(line),
    );
  });
  const user = "app";
  const forwarded = [{ user, method: "etcdserverpb.KV/Put", request: { key: "app/kept" } }];
  const record = `"outcome":"success","code":"OK","request":${JSON.stringify({ forwarded })}`;
  const atPrimary = (): string => readFileSync(`${dir}/east.audit`, "utf8");
  await waitFor("the primary's audit record", async () => atPrimary().includes(record));
  assert.match(atPrimary(), /"request":\{"join":"west"\}/u);
  assert.doesNotMatch(atPrimary(), /Peer","outcome":"success","code":"OK"\}/u, "greetings");
});

test("a JWT counts only with its password, whichever cluster has signed it", async () => {
  writeFileSync(`${dir}/jwt.key`, "a key that all clusters share");
  const flags = { "auth-token": `jwt,sign-method=HS256,priv-key=${dir}/jwt.key` };
  // `wiped` stands for a primary on an empty disk, where anyone can create the user root.
  const [north, wiped] = await Promise.all([start("north", flags), start("wiped", flags)]);
  const tokens: string[] = [];
  for (const { url, root } of [north, wiped]) {
    await root.auth.userAdd("root", "secret");
    await root.auth.userGrantRole("root", "root");
    await root.auth.enable();
    const answer = await post(url, "auth/authenticate", { name: "root", password: "secret" });
    tokens.push((JSON.parse(answer) as { token: string }).token);
  }
  const listUsers = async (authorization: string): Promise<string> => {
    const request = { method: "POST", body: "{}", headers: { authorization } };
    return (await fetch(`${north.url}/v3/auth/user/list`, request)).text();
  };
  assert.match(await listUsers(tokens[1]!), /invalid auth token/u, "a stranger's root");
  await north.root.auth.roleAdd("other");
  assert.match(await listUsers(tokens[0]!), /"users"/u, "after another change");
  await north.root.auth.userChangePassword("root", "new");
  assert.match(await listUsers(tokens[0]!), /invalid auth token/u, "the old password");
});
