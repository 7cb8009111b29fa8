import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { test } from "node:test";
import { ACL_CHARACTERS_MAX, AclTable } from "../state/acl.ts";
import { BUILT_IN_PATHS } from "../state/paths.ts";
import { nodeRecord } from "../state/tree.ts";
import { convert } from "./convert.ts";
import type { StoredNode } from "./replay.ts";

const aclOf = (scheme: string, id: string) => new AclTable().of([{ perms: 1, scheme, id }]);

function converted(given: Record<string, Partial<StoredNode>>, zxid = 9) {
  const plain = { ...nodeRecord({ path: "", data: "x", acl: aclOf("ip", "::1") }), session: 0n };
  const nodes = new Map(Object.entries(given).map(([path, own]) => [path, { ...plain, ...own }]));
  const warnings: string[] = [];
  return { ...convert({ nodes, zxid, timeMs: 0 }, (text) => warnings.push(text)), warnings };
}

test("ephemeral nodes, quotas and the old servers' addresses are left out", () => {
  const { records, ephemerals, warnings } = converted({
    "/e": { session: 1n },
    "/zookeeper/config": {},
    "/zookeeper/quota/a": {},
  });
  assert.deepEqual(
    records.map(({ path, data }) => path + data),
    BUILT_IN_PATHS,
  );
  assert.equal(ephemerals, 1);
  assert.deepEqual(warnings, ["quotas are left out"]);
});

test("parents come first, the root keeps its ACL, and new zxids lie above the old ones", () => {
  const { records, checkpoint, warnings } = converted({ "/a/b": {}, "/a": {}, "/": {} }, 2 ** 52);
  assert.deepEqual(
    records.slice(0, 3).map(({ path }) => path),
    ["/", "/a", "/a/b"],
  );
  assert.deepEqual(records[0].acl, aclOf("ip", "::1"));
  assert.equal(checkpoint.base, 2 ** 52);
  assert.deepEqual(warnings, []);
  assert.notEqual(checkpoint.digest, converted({}, 2 ** 52).checkpoint.digest);
  assert.throws(() => converted({}, 2 ** 52 + 1), /too high/);
});

test("a node that cannot be served is refused by name", () => {
  const acl = (over: number) => aclOf("sasl", "x".repeat(ACL_CHARACTERS_MAX - 15 + over));
  converted({ "/a": { data: "x".repeat(2 ** 20 - 1), acl: acl(0) }, "/b": { data: null } });
  assert.throws(() => converted({ "/a": { data: "x".repeat(2 ** 20) } }), /"\/a": its data/);
  assert.throws(() => converted({ "/a": { acl: acl(1) } }), /its ACL is too long/);
  assert.throws(() => converted({ "/..": {} }), /its path/);
  assert.throws(() => converted({ "/a": { acl: undefined } }), /"\/a" has no ACL/);
  assert.throws(() => converted({ "/a/b": {} }), /"\/a\/b" has no parent/);
});

test("an unknown scheme and a tree above its limit are imported, with one warning each", () => {
  const acl = aclOf("plugin", "x".repeat(130_000));
  const nodes = Array.from({ length: 1100 }, (_, at) => [`/${at}`, { acl }]);
  const { warnings } = converted(Object.fromEntries(nodes));
  assert.match(warnings.join("\n"), /^.*"plugin".*\n.*--max-tree-bytes above \d+$/);
});

test("Kerberos principals and other SASL users get one warning each, with an example", () => {
  const warningsOf = (...ids: string[]) => {
    const nodes = ids.map((id, at) => [`/${at}`, { acl: aclOf("sasl", id) }]);
    return converted(Object.fromEntries(nodes)).warnings.join("\n");
  };
  assert.match(warningsOf("a/host", "b@REALM"), /^.*Kerberos principals.*"b@REALM" at "\/1"$/);
  assert.match(warningsOf("kafka", "a/host"), /^.*SASL users.*--users-file.*\n.*principals.*$/);
});

test("a digest of another algorithm than SHA-1 is refused, because no login would match it", () => {
  const withDigest = (algorithm: string) =>
    converted({ "/a": { acl: aclOf("digest", `ann:${hash(algorithm, "ann:pw", "base64")}`) } });
  assert.deepEqual(withDigest("sha1").warnings, []);
  for (const algorithm of ["md5", "sha224", "sha256", "sha3-256", "sha384", "sha512"]) {
    assert.throws(() => withDigest(algorithm), /"\/a".*not SHA-1.*digestAlg/, algorithm);
  }
});
