import assert from "node:assert/strict";
import { test } from "node:test";
import type { HttpRequest } from "../../platform/http.ts";
import { judgeOrigin, judgePage } from "./origin.ts";

const REMOTE = { host: "db.example:2379", remoteAddress: "10.0.0.9:50000" };
const EVIL = "http://evil.example";

interface Situation {
  readonly host?: string;
  readonly remoteAddress?: string;
  readonly cors?: readonly string[];
  readonly hasAuth?: boolean;
  readonly headers?: Record<string, string>;
}

function verdict(origin: string, situation: Situation = {}): string {
  const { host = "127.0.0.1:2379", remoteAddress = "127.0.0.1:50000" } = situation;
  const headers = new Map(Object.entries({ origin, ...situation.headers }));
  const request = { host, remoteAddress, headers } as unknown as HttpRequest;
  return judgeOrigin(request, situation.cors ?? [], () => situation.hasAuth === true);
}

test("by default, only local pages reach a local member without authentication", () => {
  assert.equal(verdict("http://127.0.0.1:2379"), "trusted");
  for (const origin of ["http://localhost:3000", "https://localhost", "http://[::1]"]) {
    assert.equal(verdict(origin), "anonymous", origin);
  }
  for (const origin of [EVIL, "null", "http://localhost.example", "http://127.0.0.1.example"]) {
    assert.equal(verdict(origin), "refused", origin);
  }
  assert.equal(verdict(`${EVIL}:2379`, { host: "evil.example:2379" }), "refused", "DNS rebinding");
  assert.equal(verdict(EVIL, { remoteAddress: "172.17.0.1:50000" }), "refused", "a container");
  assert.equal(verdict(EVIL, { ...REMOTE, host: "a.localhost:23790" }), "refused", "a gateway");
});

test("a foreign page cannot use a member without authentication on another machine", () => {
  assert.equal(verdict(EVIL, REMOTE), "refused");
  assert.equal(verdict("null", { ...REMOTE, host: "10.0.0.1:2379" }), "refused");
  assert.equal(verdict("http://localhost:3000", REMOTE), "anonymous");
  assert.equal(verdict("http://db.example:2379", REMOTE), "trusted");
});

test("nor can a page that has rebound its name to that machine", () => {
  const judge = (host: string, hosts: string[], hasAuth: boolean, agent = "Mozilla/5.0") => {
    const headers = new Map([["user-agent", agent]]);
    const request = { ...REMOTE, host, headers, target: "/v2/keys" } as unknown as HttpRequest;
    return judgePage(request, { origins: [], hosts }, () => hasAuth);
  };
  assert.equal(judge("evil.example:2379", ["db.example"], false), "refused");
  assert.equal(judge("db.example:2379", ["db.example"], false), "trusted");
  assert.equal(judge("10.0.0.1:2379", [], false), "trusted");
  assert.equal(judge("db.example:2379", [], true), "trusted");
  assert.equal(judge("db.example:2379", [], false, "curl/8"), "trusted");
});

test("with authentication or --cors=*, any page may call, but without cookies", () => {
  for (const situation of [{ hasAuth: true }, { cors: ["*"] }]) {
    assert.equal(verdict(EVIL, situation), "anonymous");
    assert.equal(verdict(EVIL, { ...REMOTE, ...situation }), "anonymous");
  }
});

test("a list in --cors admits only those origins and the member's own", () => {
  const listed = { ...REMOTE, hasAuth: true, cors: ["http://app.example"] };
  assert.equal(verdict(EVIL, listed), "refused");
  for (const origin of ["http://app.example", "http://db.example:2379"]) {
    assert.equal(verdict(origin, listed), "trusted");
  }
});

test("WebSocket libraries and pages behind a TLS proxy are not affected", () => {
  const handshake = (agent: string) => ({ headers: { upgrade: "websocket", "user-agent": agent } });
  assert.equal(verdict(EVIL, handshake("Go-http-client/1.1")), "trusted");
  assert.equal(verdict(EVIL, handshake("Mozilla/5.0")), "refused");
  const proxied = (site: string) => ({ headers: { "sec-fetch-site": site } });
  assert.equal(verdict("https://proxy.example", proxied("same-origin")), "trusted");
  assert.equal(verdict("https://proxy.example", proxied("same-site")), "refused");
});

test("a page that came over TLS cannot post a form to the plain port of its rebound name", () => {
  const host = "evil.example:2379";
  assert.equal(verdict(`https://${host}`, { host }), "refused");
  const headers = { "x-forwarded-proto": "https" };
  assert.equal(verdict(`https://${host}`, { host, headers }), "trusted", "behind a proxy");
  const handshake = { upgrade: "websocket", "user-agent": "Mozilla/5.0" };
  assert.equal(verdict(`https://${host}`, { host, headers: handshake }), "trusted");
});

test("a library with a browser's user agent may post to a host name", () => {
  const judge = (method: string, fields: Record<string, string> = {}): string => {
    const headers = new Map(Object.entries({ "user-agent": "Mozilla/5.0", ...fields }));
    const request = { ...REMOTE, method, target: "/v3/kv/range", headers };
    return judgePage(request as unknown as HttpRequest, { origins: [], hosts: [] }, () => false);
  };
  assert.equal(judge("POST"), "trusted");
  assert.equal(judge("POST", { origin: `http://${REMOTE.host}` }), "refused");
  assert.equal(judge("POST", { origin: "null" }), "refused");
  assert.equal(judge("GET"), "refused");
});
