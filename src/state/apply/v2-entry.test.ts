import assert from "node:assert/strict";
import { test } from "node:test";
import { lastOldEntryIndex, readV2Effect, readV2Entry } from "./v2-entry.ts";

const hex = (text: string): Uint8Array =>
  Uint8Array.from(Buffer.from(text.replaceAll(" ", ""), "hex"));

/** A request as etcd 3.5 writes it: all fields that it always writes. */
function request(path: string, value: string): Uint8Array {
  const field = (tag: number, text: string): Buffer =>
    Buffer.concat([Buffer.from([tag, Buffer.byteLength(text)]), Buffer.from(text)]);
  const head = Buffer.concat([Buffer.from([8, 5]), field(0x12, "PUT")]);
  const tail = hex("2800 3200 3800 4800 5000 5800 6000 6800 7000 7800 800100");
  return Buffer.concat([head, field(0x1a, path), field(0x22, value), tail]);
}

test("the cluster version in an old entry", () => {
  const bytes = hex(
    "0805 1203505554 1a0a 2f302f76657273696f6e 2205 332e352e30 2800 3200 3800 4800 5000 5800 " +
      "6000 6800 7000 7800 800100",
  );
  assert.deepEqual(readV2Entry(bytes), { kind: "clusterVersion", version: "3.5.0" });
});

test("a member publishes itself; its id keeps all 64 bits", () => {
  const value = `{"name":"m1","clientURLs":["http://10.0.0.1:2379"]}`;
  assert.deepEqual(readV2Entry(request("/0/members/e765e731bd1bb1a3/attributes", value)), {
    kind: "publish",
    memberId: 0xe765e731bd1bb1a3n,
    name: "m1",
    clientUrls: ["http://10.0.0.1:2379"],
  });
  const bare = request("/0/members/1/attributes", `{"name":"","clientURLs":null}`);
  assert.deepEqual(readV2Entry(bare), { kind: "publish", memberId: 1n, name: "", clientUrls: [] });
});

test("any other v2 write is data, and malformed attributes have no effect", () => {
  for (const path of ["/1/user/key", "/0/members/xyz/attributes", "/0/members/1/raftAttributes"]) {
    assert.deepEqual(readV2Entry(request(path, "{}")), { kind: "data", path });
  }
  assert.deepEqual(readV2Entry(request("/0/members/1/attributes", "no json")), { kind: "nothing" });
});

test("the v3 forms of a version and of attributes also change a v2 store", () => {
  assert.deepEqual(readV2Effect(hex("a20600 a25107 0a05332e362e30")), {
    kind: "clusterVersion",
    version: "3.6.0",
  });
  assert.deepEqual(readV2Effect(hex("aa510a 0807 1206 0a016d 120175")), {
    kind: "publish",
    memberId: 7n,
    name: "m",
    clientUrls: ["u"],
  });
  assert.deepEqual(readV2Effect(hex("2203 0a016b")), { kind: "nothing" });
});

test("applied entries with v2 data or a plain-text password are not sent to followers", () => {
  for (const [what, data, expected] of [
    ["v2 key", request("/1/key", "x"), 2],
    ["v2 version", request("/0/version", "3.5.0"), 0],
    ["new user", hex("a20600 e24406 0a0175 120170"), 2],
    ["changed password", hex("fa4406 0a0175 120170"), 2],
    ["hashed password", hex("e24406 0a0175 220170"), 0],
  ] as const) {
    const entries = [1, 2, 3].map((index) => ({ type: 0, term: 1, index, data }) as const);
    assert.equal(lastOldEntryIndex(entries, 2), expected, what);
  }
});
