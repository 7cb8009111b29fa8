/** The JSON API that the console uses and the audit log, with shards and without. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { testMember } from "../../src/embed/testing.ts";
import { parseLines } from "../../src/rpc/testing/audit-rig.ts";
import { withTempDir } from "./program.ts";

/** The user, the path below `/v3/`, and the request. */
type Call = readonly [user: string, path: string, request: object];

const key = (text: string) => ({ key: btoa(text) });
const dir = (name: string) => ({ key: btoa(`${name}/`), range_end: btoa(`${name}0`) });
const put = (name: string, value = "v") => ({ ...key(name), value: btoa(value) });
const puts = (...names: string[]) => names.map((name) => ({ request_put: put(name) }));

const CALLS: readonly Call[] = [
  ...["root", "app"].map((name): Call => ["", "auth/user/add", { name, password: "secret" }]),
  ["", "auth/role/add", { name: "app" }],
  ["", "auth/role/grant", { name: "app", perm: { permType: "READWRITE", ...dir("app") } }],
  ...["root", "app"].map((user): Call => ["", "auth/user/grant", { user, role: user }]),
  ["", "auth/enable", {}],
  ["root", "lease/grant", { ID: 7, TTL: 600 }],
  ["root", "kv/put", { ...put("other/leased"), lease: 7 }],
  ["app", "kv/put", put("app/a", "1")],
  // Responses with this value are sent in pieces.
  ["app", "kv/put", put("app/large", "x".repeat(200_000))],
  ["app", "kv/txn", { success: [...puts("app/a", "app/b"), { request_range: dir("app") }] }],
  ["app", "kv/txn", { compare: [{ ...key("app/a"), version: 9 }], success: puts("app/a") }],
  ["app", "kv/range", { ...dir("app"), keys_only: true, limit: 2 }],
  ["app", "kv/range", dir("app")],
  ["app", "kv/range", { ...key("app/a"), revision: 3 }],
  ["app", "kv/range", { ...key("app/a"), revision: 99 }],
  // The large value would split the events into responses, whose boundaries may differ.
  ["app", "watch", { create_request: { ...key("app/a"), start_revision: 1, prev_kv: true } }],
  ["root", "lease/leases", {}],
  ...["", "app"].flatMap((user): Call[] => [
    [user, "kv/put", put("other/a")],
    [user, "kv/put", { ...put("app/a"), lease: 7 }],
    [user, "kv/txn", { success: puts("app/a", "other/a") }],
    [user, "kv/range", dir("other")],
    [user, "kv/deleterange", dir("other")],
    [user, "watch", { create_request: dir("other") }],
    [user, "lease/timetolive", { ID: 7, keys: true }],
    [user, "lease/keepalive", { ID: 7 }],
    [user, "lease/leases", {}],
    [user, "lease/revoke", { ID: 7 }],
    [user, "lock/lock", { name: btoa("other/lock"), lease: 7 }],
    [user, "skein/insight/activity", {}],
  ]),
  ["root", "lock/lock", { name: btoa("lock"), lease: 7 }],
  ["root", "lease/revoke", { ID: 7 }],
  ["app", "kv/deleterange", { ...dir("app"), prev_kv: true }],
  ["root", "kv/compaction", { revision: 4, physical: true }],
  ["app", "kv/range", { ...key("app/a"), revision: 3 }],
  ["root", "auth/disable", {}],
];

/** The response; of a watch, the responses up to its first events or its cancellation. */
async function post(url: string, request: object, authorization = ""): Promise<string> {
  const headers = authorization === "" ? {} : { authorization };
  const response = await fetch(url, { method: "POST", body: JSON.stringify(request), headers });
  let text = "";
  for await (const piece of response.body!.pipeThrough(new TextDecoderStream())) {
    text += piece;
    if (text.endsWith("\n") && /"(events|canceled)"/u.test(text)) break;
  }
  return text.replaceAll(/"(cluster_id|member_id|raft_term)":"\d+"/gu, '"$1":0');
}

/** Makes all calls at a new member. Returns what its clients and its operator see. */
async function observe(shards: number, auditLog: string) {
  await using member = await testMember({ flags: { shards, "audit-log": auditLog } });
  const endpoint = member.endpoints[0]!;
  const tokens = new Map([["", ""]]);
  const answers: string[] = [];
  for (const [name, path, request] of CALLS) {
    if (!tokens.has(name)) {
      const login = await post(`${endpoint}/v3/auth/authenticate`, { name, password: "secret" });
      tokens.set(name, (JSON.parse(login) as { token: string }).token);
    }
    const answer = await post(`${endpoint}/v3/${path}`, request, tokens.get(name));
    answers.push(`${name} ${path} ${answer.replaceAll(/(eHh4)+/gu, "…")}`);
  }
  const metrics = await (await fetch(`${endpoint}/metrics`)).text();
  const timed = /(?<=^etcd_server_request_duration_seconds_count\{success="true",type=")\w+/gmu;
  const types = new Set(metrics.match(timed));
  for (const type of ["Range", "Put", "DeleteRange", "Txn"]) assert.ok(types.has(type), type);
  await member.close();
  const records = parseLines(readFileSync(auditLog, "utf8"));
  return { answers, records: records.map((each) => ({ ...each, time: 0, address: 0 })) };
}

test("shards change neither the answers nor the audit records", () =>
  withTempDir(async (folder) => {
    const plain = await observe(0, `${folder}/plain.log`);
    assert.ok(plain.records.length >= CALLS.length);
    assert.deepEqual(await observe(4, `${folder}/sharded.log`), plain);
  }));
