import assert from "node:assert/strict";
import { test } from "node:test";
import { EtcdError, isRefusal, isTokenError, isUnavailable } from "./errors.ts";

test("a refused token is recognized, also in the form of etcd 3.5's maintenance calls", () => {
  for (const prefix of ["etcdserver", "auth"]) {
    const texts = ["invalid auth token", "user name is empty", "permission denied"];
    const found = texts.map((text) => isTokenError(new EtcdError(2, `${prefix}: ${text}`)));
    assert.deepEqual(found, [true, true, false]);
  }
});

test("the prefix quota has a code of its own, and proves that a write had no effect", () => {
  const error = new EtcdError(8, 'skein: prefix quota exceeded: "/larger than max/" is full');
  assert.equal(error.code, "PrefixQuotaExceeded");
  assert.equal(error.isEtcd, false);
  assert.equal(isRefusal(error), true);
  assert.equal(isRefusal(new EtcdError(8, "etcdserver: mvcc: database space exceeded")), false);
});

test("a rate limit proves that a write had no effect", () => {
  const cause = "address 10.0.0.1 exceeds 5 requests per second";
  const text = `skein: ${cause}; retry with backoff, or raise --rate-limit-per-address`;
  assert.equal(isRefusal(new EtcdError(8, text)), true);
});

test("an outage counts as one, although etcd's proxy passes it on with another status", () => {
  assert.equal(isUnavailable(new EtcdError(2, "etcdserver: leader changed")), true);
  assert.equal(isUnavailable(new EtcdError(2, "etcdserver: request timed out")), true);
  assert.equal(isUnavailable(new EtcdError(2, "etcdserver: permission denied")), false);
  assert.equal(isUnavailable(new EtcdError(14, "anything")), true);
});
