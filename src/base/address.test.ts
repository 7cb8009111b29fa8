import assert from "node:assert/strict";
import { test } from "node:test";
import { addressOf } from "./address.ts";
import { canonicalIp } from "./ip.ts";

test("equal IP addresses have one text", () => {
  assert.equal(canonicalIp("0:0:0::01"), "::1");
  assert.equal(canonicalIp("::FFFF:10.0.1.255"), "10.0.1.255");
  for (const bad of ["", ":::", "1::2::3", "1.2.3", "1.2.3.4.", "01.2.3.4", "1.2.3.256", "::1]"]) {
    assert.equal(canonicalIp(bad), null, bad);
  }
});

test("URLs are decoded or refused as in Go", () => {
  assert.deepEqual(addressOf("unix:///run/a%20b?c"), { kind: "unix", path: "/run/a b" });
  assert.deepEqual(addressOf("HTTP://[fe80::1%25a]:1"), {
    kind: "tcp",
    host: "fe80::1%a",
    port: 1,
  });
  for (const bad of ["http://[:::]:1", "http://[1:2:3]:1", "unix://[:::]", "unix:///%zz"]) {
    assert.equal(addressOf(bad), null, bad);
  }
});
