import assert from "node:assert/strict";
import { test } from "node:test";
import { FlagSet } from "../common/flags.ts";
import { GRPC_PROXY_FLAGS, problemOf } from "./grpc-proxy-flags.ts";

function problemWith(line: string): string {
  const flags = new FlagSet(GRPC_PROXY_FLAGS);
  flags.parse(line.split(" "));
  return problemOf(flags) ?? "none";
}

test("the proxy does not lend its certificate to unchecked clients of other hosts", () => {
  for (const address of ["0.0.0.0:1", ":1", "[::]:1", "https://proxy.example.com:1"]) {
    const line = `--listen-addr=${address} --cert=c`;
    assert.match(problemWith(line), /Set --trusted-ca-file/, address);
    assert.match(problemWith(`${line} --auto-tls`), /Set --trusted-ca-file/, address);
    assert.equal(problemWith(`${line} --trusted-ca-file=ca`), "none");
    assert.equal(problemWith(`${line} --allow-clients-without-cert`), "none");
    assert.equal(problemWith(`--listen-addr=${address}`), "none");
  }
  assert.equal(problemWith("--cert=c"), "none", "the default address is on loopback");
});
