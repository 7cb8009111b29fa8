import assert from "node:assert/strict";
import { test } from "node:test";
import { peerAddress } from "./peer-address.ts";

test("where peer URLs lead", () => {
  const cases = [
    ["http://a.example:2380", { kind: "tcp", host: "a.example", port: 2380 }],
    ["http://[::1]:1", { kind: "tcp", host: "::1", port: 1 }],
    ["unix://m1:2380", { kind: "unix", path: "m1:2380" }],
    ["https://a:2380", { kind: "tcp", host: "a", port: 2380, tls: {} }],
    ["unixs://m1:2380", { kind: "unix", path: "m1:2380", tls: {} }],
    ["unix://", null],
    // `member update` keeps the space after a comma.
    [" http://a:1", { kind: "tcp", host: "a", port: 1 }],
    ["http://a:65535", { kind: "tcp", host: "a", port: 65_535 }],
    // etcd accepts this as a peer URL, but dialling it would throw.
    ["http://a:65536", null],
  ] as const;
  for (const [url, address] of cases) assert.deepEqual(peerAddress(url), address, url);
});
