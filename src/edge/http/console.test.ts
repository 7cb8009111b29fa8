import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import type { HttpReply, HttpRequest, HttpResponse } from "../../platform/http.ts";
import { NodeGzip } from "../../platform/node/gzip.ts";
import { consoleMount, type ConsoleOptions } from "./console.ts";

const PACKED = gzipSync("page");

function get(changes: Partial<HttpRequest>, options: Partial<ConsoleOptions> = {}): HttpReply {
  const request = {
    method: "GET",
    target: "/console/",
    remoteAddress: "127.0.0.1:9",
    headers: new Map(),
  };
  const replies: HttpReply[] = [];
  const mount = consoleMount({
    isLoopbackOnly: true,
    readPacked: () => PACKED,
    gzip: new NodeGzip(),
    ...options,
  });
  const response = { send: (reply: HttpReply) => void replies.push(reply) };
  mount.handle({ ...request, ...changes } as HttpRequest, response as HttpResponse, []);
  return replies[0]!;
}

test("other machines get the console only if it is enabled for them", () => {
  for (const remoteAddress of ["127.0.0.1:9", "[::1]:9", "@"])
    assert.equal(get({ remoteAddress }).status, 200);
  for (const remoteAddress of ["10.0.0.1:9", "[2001:db8::1]:9", ""]) {
    assert.match(String(get({ remoteAddress }).body), /--enable-console/);
    assert.equal(get({ remoteAddress }, { isLoopbackOnly: false }).status, 200);
  }
});

test("only plain file names are served, compressed if the client allows it", () => {
  assert.equal(String(get({ target: "/console/app.js?x" }).body), "page");
  assert.equal(get({ headers: new Map([["accept-encoding", "gzip"]]) }).body, PACKED);
  for (const name of ["../../a.js", "%2e%2e/a.js", "a.ts", "a.constructor"]) {
    assert.equal(get({ target: `/console/${name}` }).status, 404);
  }
  assert.equal(get({ target: "/console" }).status, 307);
  assert.equal(get({ method: "POST" }).status, 405);
});

test("a missing build is reported with the command that makes it", () => {
  assert.match(String(get({}, { readPacked: () => undefined }).body), /npm run build:console/);
});
