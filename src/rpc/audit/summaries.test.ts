import assert from "node:assert/strict";
import { test } from "node:test";
import { inOneGo } from "../../base/sliced.ts";
import { messageDescriptors } from "../../proto/gen/descriptors.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import * as fed from "../../proto/gen/federationpb.ts";
import { encodePeerMessageToBytes, encodeSettingsChangeToBytes } from "../../proto/gen/skeinpb.ts";
import { fromJson } from "../../proto/json/from-json.ts";
import { methodIdOf, METHODS, type RpcMethod } from "../methods.ts";
import { bytesField } from "./fields.ts";
import { summarizeRequest } from "./summaries.ts";

const TXN = METHODS[methodIdOf("etcdserverpb.KV/Txn")]!;
const PUBLIC_FIELDS = new Set([
  "prefix",
  "key",
  "rangeEnd",
  "name",
  "user",
  "role",
  "peerURLs",
  "version",
]);

function summary(method: RpcMethod, bytes: Uint8Array): string {
  return JSON.stringify(summarizeRequest(method, bytes, 0, bytes.length).fields ?? null);
}

/** A message with all its text and bytes fields set. `choice` selects the members of oneofs. */
function filled(type: string, textOf: (prop: string) => string, choice: number): object {
  const fields = messageDescriptors[type]!;
  const message: Record<string, unknown> = {};
  for (const field of fields) {
    const { kind, jsonName: prop, oneof } = field;
    const siblings = fields.filter((each) => each.oneof === oneof);
    if (oneof !== undefined && siblings[choice % siblings.length] !== field) continue;
    let value: unknown = textOf(prop);
    if (kind === "bytes") value = btoa(textOf(prop));
    else if (kind === "message")
      value = filled(field.message!, textOf, oneof ? choice >> 2 : choice);
    else if (kind !== "string") continue;
    message[prop] = field.repeated ? [value] : value;
  }
  return message;
}

function request(method: RpcMethod, name: string, secret: string, choice: number): Uint8Array {
  const message = filled(
    method.request,
    (prop) => (PUBLIC_FIELDS.has(prop) ? name : secret),
    choice,
  );
  return inOneGo(fromJson(messageDescriptors[method.request]!, JSON.stringify(message)));
}

test("every method's summary has all keys and names, and depends on no other text", () => {
  for (const method of METHODS.filter(({ kind }) => kind !== "bidiStream")) {
    for (let choice = 0; choice < 16; choice++) {
      const bytes = request(method, "PUBLIC", "one", choice);
      const text = summary(method, bytes);
      assert.equal(text, summary(method, request(method, "PUBLIC", "another", choice)));
      assert.deepEqual(
        text.match(/PUBLIC/g),
        Buffer.from(bytes)
          .toString()
          .match(/PUBLIC/g),
        method.path,
      );
    }
  }
});

test("long names and damaged requests give a short summary", () => {
  for (const method of METHODS) {
    assert.ok(summary(method, request(method, "\0".repeat(50_000), "", 1)).length < 16_000);
    const bytes = request(method, "name", "secret", 7);
    for (let at = 0; at < bytes.length; at++)
      assert.ok(summary(method, bytes.with(at, 0x7f)).length < 2000);
  }
});

test("a password in a peer URL is removed", () => {
  const bytes = pb.encodeMemberAddRequestToBytes({
    peerURLs: ["http://u:pw@a:1"],
    isLearner: true,
  });
  const method = METHODS[methodIdOf("etcdserverpb.Cluster/MemberAdd")]!;
  assert.equal(summary(method, bytes), '{"peer_urls":"http://a:1","learner":true}');
});

test("only printable keys appear as text", () => {
  assert.deepEqual(bytesField("key", Buffer.from('/é "x"')), { key: '/é "x"' });
  for (const hex of ["00", "ff", "c3", "efbfbd", "efbbbf61", "610a", "e280ae"]) {
    const key = Buffer.from(hex, "hex");
    assert.deepEqual(bytesField("key", key), { key_base64: key.toString("base64") });
  }
  assert.deepEqual(bytesField("key", Buffer.alloc(1025, "a")), {
    key: "a".repeat(1024),
    key_length: 1025,
  });
});

test("huge transactions are truncated, and long compares do not hide a write", () => {
  const value = { ...pb.createPutRequest(), key: Buffer.from("target") };
  const put: pb.RequestOp = { request: { case: "requestPut", value } };
  const txn = (success: pb.RequestOp[], compare: pb.Compare[] = []) => ({
    compare,
    success,
    failure: [],
  });
  let deep = txn([put]);
  for (let i = 0; i < 1000; i++)
    deep = txn([put, { request: { case: "requestTxn", value: deep } }]);
  const compare = { ...pb.createCompare(), key: new Uint8Array(5000) };
  const wide = txn(Array.from({ length: 100_000 }, () => put));
  for (const each of [
    deep,
    wide,
    txn(
      [put],
      Array.from({ length: 256 }, () => compare),
    ),
  ]) {
    // The last byte is malformed, to show that the wide one is not read to its end.
    const bytes = Buffer.concat([
      pb.encodeTxnRequestToBytes(each),
      Buffer.alloc(each === wide ? 1 : 0),
    ]);
    const text = summary(TXN, bytes);
    assert.ok(
      text.length < 2 * 256 * 1024 && text.includes("target") && text.endsWith('"truncated":true}'),
    );
  }
});

test("a standby's batch lists users, methods and keys, no secrets, and is bounded", () => {
  const summaryOf = (...all: pb.InternalRaftRequest["request"][]): string => {
    const header = { ...pb.createRequestHeader(), username: "ann" };
    const requests = all.map((each) =>
      pb.encodeInternalRaftRequestToBytes({
        ...pb.createInternalRaftRequest(),
        header,
        request: each,
      }),
    );
    const forward = { case: "forward", value: { requests } } as const;
    const payload = fed.encodeRequestToBytes({ ...fed.createRequest(), request: forward });
    return summary(
      METHODS[methodIdOf("skeinpb.Federation/Peer")]!,
      encodePeerMessageToBytes({ payload }),
    );
  };
  const put = { ...pb.createPutRequest(), key: Buffer.from("k"), value: Buffer.from("secret") };
  const success: pb.RequestOp[] = [{ request: { case: "requestPut", value: put } }];
  const added = { ...pb.createAuthUserAddRequest(), name: "bob", hashedPassword: "secret" };
  const change = { case: "disable", value: { name: "f" } } as const;
  const text = summaryOf(
    { case: "txn", value: { compare: [], success, failure: [] } },
    { case: "authUserAdd", value: added },
    { case: "settingsChange", value: encodeSettingsChangeToBytes({ change }) },
  );
  const listed = [
    ["etcdserverpb.KV/Txn", { ops: [{ op: "put", branch: "success", key: "k" }] }],
    ["etcdserverpb.Auth/UserAdd", { user: "bob" }],
    ["skeinpb.Settings/FeatureDisable", { feature: "f" }],
  ].map(([method, fields]) => ({ user: "ann", method, request: fields }));
  assert.deepEqual(JSON.parse(text), { forwarded: listed });
  const long = { case: "put", value: { ...put, key: Buffer.alloc(1000, "k") } } as const;
  const many = summaryOf(...Array.from({ length: 1500 }, () => long));
  assert.ok(many.length < 1100 * 1024 && many.endsWith('"truncated":true}'));
});
