/** Gateway requests that run in order against a new server. */
import type { Prng } from "../../../src/base/prng.ts";
import type { Case } from "./client.ts";

/** A POST request. An object is sent as JSON, and a string as it is. */
export function post(path: string, body: object | string = "", more: Partial<Case> = {}): Case {
  return { path, body: typeof body === "string" ? body : JSON.stringify(body), ...more };
}

const [a, b, c, z] = ["a", "b", "c", "z"].map(btoa);
const ALL = { key: a, range_end: z };
const LEASE = "9223372036854775807";
const valueOf = (bytes: number): string => Buffer.alloc(bytes, "0123456").toString("base64");
const withHeader = (name: string, value: string): Case =>
  post("kv/range", { key: a }, { headers: { [name]: value } });

const KEYS = [
  post("kv/put", { key: a, value: "-_8" }),
  post("/v3beta/kv/put", { prevKv: true, value: b, key: a, unknown: [{ x: -1.5e30 }, 'é\\"'] }),
  post("kv/put", { key: b, value: null, lease: "0", ignore_value: false }),
  post("kv/range", { key: a }),
  post("kv/range", { key: z }),
  post("kv/range", { ...ALL, limit: 1, sort_order: "DESCEND", sortTarget: 1 }),
  post("kv/range", { ...ALL, keys_only: true, sort_order: "constructor" }),
  post("kv/range", { ...ALL, count_only: true, limit: -1 }),
  post("kv/range", { key: a, revision: LEASE }),
  post("kv/txn", {
    compare: [{ key: c, target: "CREATE", create_revision: 0 }],
    success: [
      { request_put: { key: c, value: valueOf(130) } },
      { requestTxn: { success: [{ request_range: ALL }] } },
      { request_delete_range: { key: b, prev_kv: true } },
    ],
  }),
  post("kv/txn", {
    compare: [{ key: a, target: 3, value: "" }],
    failure: [{ request_range: ALL }],
  }),
  post("kv/txn", { success: [{ put: {} }] }),
  post("kv/txn", { compare: [{ version: 1, lease: 2 }] }),
  post("watch", { create_request: { ...ALL, start_revision: 1, prev_kv: true } }, { lines: 2 }),
  post(
    "watch",
    { create_request: { ...ALL, start_revision: 1, watch_id: 7, filters: ["NOPUT"] } },
    { lines: 2 },
  ),
  post("watch", `{"create_request":{"key":"${a}"}} {"cancel_request":{}}`, { lines: 2 }),
  post("watch", { create_request: { key: z, range_end: a } }, { lines: 1 }),
  post("kv/compaction", { revision: 3, physical: true }),
  post("watch", { create_request: { key: a, start_revision: 1 } }, { lines: 2 }),
];

const LARGE = [
  post("kv/put", { key: b, value: valueOf(1_000_001) }, { headers: { expect: "100-continue" } }),
  post("kv/put", { key: b, value: valueOf(200_000), prev_kv: true }),
  post("kv/range", { key: b }),
  post("kv/range", { ...ALL, limit: 2 }),
  post("kv/txn", { success: [{ request_range: ALL }, { request_range: ALL }] }),
  post("watch", { create_request: { ...ALL, start_revision: 7, prev_kv: true } }, { lines: 2 }),
  post("kv/put", { key: b, value: valueOf(1_600_000) }),
  post("kv/put", { key: b, value: valueOf(2_200_000) }),
  post("kv/deleterange", { key: b, range_end: z, prev_kv: true }),
];

const leader = { name: b, key: btoa("b/7fffffffffffffff"), rev: 11, lease: LEASE };
const SERVICES = [
  post("lease/grant", `{"ID":${LEASE},"TTL":"9e3"}`),
  post("lease/grant", { ID: LEASE, TTL: 5 }),
  post("lease/keepalive", `{"ID":${LEASE}}\n{"ID":-5}{"ID":x}{"ID":1}`),
  post("lease/keepalive"),
  post("lock/lock", { name: a, lease: LEASE }),
  post("lock/unlock", { key: btoa("a/7fffffffffffffff") }),
  post("election/leader", { name: b }),
  post("election/campaign", { name: b, lease: LEASE, value: a }),
  post("election/proclaim", { leader, value: c }),
  post("election/leader", { name: b }),
  post("election/observe", { name: b }, { lines: 1 }),
  post("election/observe", "{"),
  post("lease/timetolive", { ID: LEASE, keys: true }),
  post("election/resign", { leader }),
  post("kv/lease/timetolive", { ID: 1 }),
  post("lease/leases"),
  post("kv/lease/leases"),
  post("lease/revoke", { ID: LEASE }),
  post("kv/lease/revoke", { ID: LEASE }),
  post("cluster/member/list"),
  post("cluster/member/add", { peerURLs: ["é"] }),
  post("cluster/member/update", { ID: 1, peerURLs: ["http://a:1"] }),
  post("cluster/member/promote", { ID: "18446744073709551615" }),
  post("cluster/member/remove", { ID: 1 }),
  post("maintenance/transfer-leadership", { targetID: 1 }),
  ...["alarm", "status", "hashkv", "defragment"].map((name) => post(`maintenance/${name}`)),
  ...["status", "user/list", "role/list"].map((name) => post(`auth/${name}`)),
];

const BODIES = [
  ...[
    "",
    " \n",
    "null",
    "[]",
    "12",
    "1x",
    '"x"',
    "tru",
    "trux",
    "{",
    "{,",
    '{"a" 1',
    "\u00e9",
    "\0",
  ],
  ...['{"key":"YQ=="} junk', '{"key":"Y"}', '{"key":{}}', '{"key":"\\x"}', '{"key":"\\u12g"}'],
  ...['{"limit":1.5}', '{"limit":01}', '{"limit":-}', '{"limit":1.}', '{"limit":1e+}'],
  ...['\n {"é":1,\n"é":2,"serializable":"true"}', '{"range_end":null,"rangeEnd":""}'],
  ...['{"limit":9223372036854775808}', '{"sort_order":2147483648}', '{"a":[1 2]}', "{'a':1}"],
].map((body) => post("kv/range", body));

const ROUTING = [
  ...["GET", "PUT", "HEAD", "OPTIONS"].map((method) => post("kv/range", "", { method })),
  ...["", "nope", "kv/range/", "kv//range", "kv/r%61nge?key=YQ==", "/v3", "/v3alpha/kv/range"].map(
    (path) => post(path),
  ),
  ...["1H", "0m", "123456789m", "-1S", "1n", "5", "xS"].map((text) =>
    withHeader("grpc-timeout", text),
  ),
  withHeader("grpc-metadata-x-bin", "a!"),
  withHeader("grpc-metadata-hasleader", "true"),
  withHeader("authorization", "ignored"),
  withHeader("origin", "http://allowed.example:81"),
  // Not a path of the API, where we refuse this origin and etcd does not.
  post("/version", "", { headers: { origin: "http://other.example" } }),
];

/** All cases that need no authentication. */
export const CASES: readonly Case[] = [...KEYS, ...LARGE, ...SERVICES, ...BODIES, ...ROUTING];

const FRAGMENTS = '{ } [ ] " \\ : , - 0 e9 .5 null true {} [] "" \\u00e9 \xff \n = "key":'.split(
  " ",
);
const VALUES = '-1 1e2 "7" 18446744073709551615 null true {} [] [{}] "" "AA" "MOD"'.split(" ");

/** Damages a body in one or two places. About a third of the results are valid JSON. */
export function mutate(body: Case["body"], random: Prng): Buffer {
  const pick = <T>(list: readonly T[]): T => list[random.below(list.length)]!;
  let text = Buffer.from(body).toString("latin1");
  for (let left = 1 + random.below(2); left > 0; left--) {
    const at = random.below(text.length + 1);
    const head = text.slice(0, at);
    const tail = text.slice(at);
    text =
      head +
      pick([
        tail.replace(/:("[^"]*"|[\w.-]+)/, `:${pick(VALUES)}`),
        tail.replace(/"\w+":("[^"]*"|[\w.-]+),/, pick(["", "$&$&"])),
        pick(FRAGMENTS) + tail,
        String.fromCharCode(random.below(256)) + tail.slice(1),
        tail.slice(1 + random.below(20)),
      ]);
  }
  return Buffer.from(text, "latin1");
}
