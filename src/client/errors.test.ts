import assert from "node:assert/strict";
import { test } from "node:test";
import { EtcdError, isTokenError } from "./errors.ts";

test("a refused token is recognized, also in the form of etcd 3.5's maintenance calls", () => {
  for (const prefix of ["etcdserver", "auth"]) {
    const texts = ["invalid auth token", "user name is empty", "permission denied"];
    const found = texts.map((text) => isTokenError(new EtcdError(2, `${prefix}: ${text}`)));
    assert.deepEqual(found, [true, true, false]);
  }
});
