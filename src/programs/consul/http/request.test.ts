import assert from "node:assert/strict";
import { test } from "node:test";
import { stub } from "../../../base/testing/stub.ts";
import { testApi } from "../testing/api.ts";
import { NO_LEADER } from "../testing/cluster.ts";
import { type ApiParts, ConsulRequest } from "./request.ts";

function requestOf(parts: ApiParts, query: string, headers: Record<string, string> = {}) {
  const request = { headers: new Map(Object.entries(headers)) };
  return new ConsulRequest(
    parts,
    stub({ request, signal: parts.stopping, identify() {}, step: async (work) => work() }),
    "",
    query,
  );
}

test("the token comes from the query, Consul's header, a bearer header or the default", () => {
  const { parts } = testApi("default");
  for (const [query, token, authorization, login] of [
    ["token=q", "h", "Bearer b", "q"],
    ["token=", "\xc3\xa9", "Bearer b", "é"],
    ["token=u:\xc3\xa9", "", "", "u:é"],
    ["token=u:%ef%bf%bd", "", "", "u:\ufffd"],
    ["token=u:%ff", "", "", ":"],
    ["", "u:\xff", "", ":"],
    ["", "", "bearer b:c d", "b:c d"],
    ["", "", "NotBearer b", "default"],
  ])
    assert.equal(requestOf(parts, query, { "x-consul-token": token, authorization }).login, login);
});

test("a request remembers only the very permissions that the cluster has allowed", async () => {
  const { cluster, parts } = testApi();
  const request = requestOf(parts, "token=ann:pw");
  const read = { action: "get", key: "kv/a" } as const;
  cluster.allow("read kv/a");
  assert.ok(!request.isAuthorized([read]));
  await request.authorize([read]);
  for (const other of [
    { ...read, prefix: true },
    { ...read, key: "kv/b" },
    { ...read, action: "put" },
  ] as const) {
    await assert.rejects(request.authorize([read, other]), { status: 403 });
    assert.ok(!request.isAuthorized([read, other]));
  }
  cluster.onCall = () => Promise.reject(NO_LEADER);
  assert.ok(await request.mayRead([read]));
  await assert.rejects(request.mayRead([{ ...read, key: "kv/b" }]), NO_LEADER);
});

test("a large body is read only for a known caller, whose memory it takes", async () => {
  const { cluster, ask, send } = testApi();
  const body = "x".repeat(512 * 1024);
  assert.equal((await send("PUT kv/k")).account.user, undefined);
  cluster.allow("write *");
  assert.match(await ask("PUT kv/k", `${body}x`, {}), /^403/);
  assert.match(await ask("PUT kv/k", `${body}x`), /^413 Request body too large/);
  assert.match(await ask("PUT session/create", body), /^413 .* 32768 bytes/);
  assert.partialDeepStrictEqual(await send("PUT kv/k", body), {
    text: "true",
    account: { user: "ann" },
  });
});

test("without authentication, only a write to the agent's own state needs no cluster", async () => {
  const { cluster, ask } = testApi();
  await cluster.permissions.tick(0);
  cluster.onCall = (kind) => kind === "quorum" && Promise.reject(NO_LEADER);
  assert.equal(await ask("PUT agent/service/register", { Name: "web" }), "200");
  assert.match(await ask("PUT agent/leave"), /^500 No cluster leader/);
  cluster.onCall = () => {};
  cluster.allow();
  assert.match(await ask("PUT agent/service/register", { Name: "web" }), /^403/);
});

test("a request waits for the node's registration only if that is missing", async () => {
  for (const [isAlive, isRestored, isStopping, waits] of [
    [true, true, false, false],
    [false, true, false, true],
    [true, false, false, true],
    [false, true, true, false],
  ]) {
    const { parts, stop, actions } = testApi();
    Object.assign(parts.membership, { isAlive });
    Object.assign(parts.local, { isRestored });
    if (isStopping) stop.abort();
    await requestOf(parts, "").awaitNode();
    assert.equal(actions.includes("tick"), waits);
  }
});

test("an aborted request does no more work", async () => {
  const { parts, stop } = testApi();
  stop.abort();
  await assert.rejects(
    requestOf(parts, "").step(() => {}),
    { name: "AbortError" },
  );
  await assert.rejects(requestOf(parts, "").grant([]), { name: "AbortError" });
});

test("a flag is one of Go's booleans, or has no value", () => {
  const { parts } = testApi();
  const flag = (query: string) => requestOf(parts, query).flag("x");
  for (const query of ["x", "x=1", "x=t", "x=True"]) assert.equal(flag(query), true);
  for (const query of ["", "x=0", "x=f", "x=FALSE"]) assert.equal(flag(query), false);
  assert.throws(() => flag("x=10"), { status: 400, message: "Invalid value for ?x" });
});
