import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8, utf8Text } from "../base/testing/bytes.ts";
import { nodeCrypto } from "../platform/node/crypto.ts";
import { encodeMemberAddRequestToBytes } from "../proto/gen/etcdserverpb.ts";
import { createFence } from "../proto/gen/federationpb.ts";
import { DEFAULT_FEDERATION, type RemoteCredentials } from "../replica/config.ts";
import { METHODS } from "../rpc/methods.ts";
import { memberId } from "../state/membership/identity.ts";
import { checkingPeerUrls, checkUrls, proofOf, seedRefusal, URL_PROOF } from "./new-urls.ts";
import { EAST, federation, TestSite } from "./testing/test-site.ts";

const CALL = 1;
const NEW = ["http://new"];
const NONE = DEFAULT_FEDERATION.credentials;
const LOGIN = { ...NONE, user: "fed", readPassword: () => "secret" };
const CERTIFICATE = { ...NONE, certFile: "root.pem" };
const OWN_PEER = "http://own:2380";

/** A member of `site`, with one call in progress. A password's hash is the password itself. */
function memberOf(site: TestSite, credentials: RemoteCredentials = LOGIN) {
  const context = site.context();
  const call = { metadata: new Map<string, string>(), isLive: true, refusal: "" };
  const users = { isEnabled: false, passwords: new Map<string, string>() };
  const members = [{ id: 1n, peerUrls: [OWN_PEER] }];
  const verify = (password: string, hash: Uint8Array, done: (matches: boolean) => void): void =>
    done(password === utf8Text(hash));
  Object.assign(context.platform, { crypto: { ...nodeCrypto, passwords: { verify } } });
  Object.assign(context.config, {
    federation: { ...DEFAULT_FEDERATION, credentials, standbyOf: ["http://flag"] },
    initialCluster: [{ name: "own", peerUrls: [OWN_PEER] }],
    initialClusterToken: "token",
  });
  Object.assign(context.host, {
    membership: { list: () => members },
    service: { isLive: () => call.isLive },
    authStore: {
      get isEnabled() {
        return users.isEnabled;
      },
      account: (name: string) =>
        users.passwords.has(name) ? { passwordHash: utf8(users.passwords.get(name)!) } : null,
    },
    dispatcher: {
      sink: { metadata: (_call: number, name: string) => call.metadata.get(name) },
      calls: {
        find: () => ({ method: METHODS.find(({ name }) => name === "MemberAdd") }),
        finish: (_call: number, _code: number, message: string) => void (call.refusal = message),
      },
    },
  });
  const mayDial = (urls: string[]): boolean | undefined => {
    let result: boolean | undefined;
    checkUrls(context, CALL, urls, (answer) => void (result = answer));
    return result;
  };
  return { context, call, users, members, mayDial };
}

function fenced(urls: string[] = []): TestSite {
  const site = new TestSite(EAST);
  site.init({ fence: { ...createFence(), urls } });
  return site;
}

test("a member with a password dials the URLs that it knows, and no other beside them", () => {
  const wiped = memberOf(new TestSite(EAST));
  assert.equal(wiped.mayDial(["http://flag"]), true);
  assert.equal(wiped.mayDial(NEW), false);
  assert.equal(wiped.mayDial(["http://flag", ...NEW]), false);
  assert.equal(memberOf(fenced(NEW)).mayDial(NEW), true, "a proven hello has named it");
  assert.equal(memberOf(federation().east).mayDial(["http://host2"]), true);
  assert.equal(memberOf(new TestSite(EAST), NONE).mayDial(NEW), true, "it has no password to lose");
});

test("a proof counts only for its own password and URLs", () => {
  const { context, call, mayDial } = memberOf(new TestSite(EAST));
  const guess = { ...LOGIN, readPassword: () => "guess" };
  call.metadata.set(URL_PROOF, proofOf(context.platform, guess, NEW)!);
  assert.equal(mayDial(NEW), false);
  call.metadata.set(URL_PROOF, proofOf(context.platform, LOGIN, NEW)!);
  assert.equal(mayDial(NEW), true);
  assert.equal(mayDial([...NEW, "http://more"]), false);
});

test("the cluster's users count only if they are enabled, and accept the member's password", () => {
  const { call, users, mayDial } = memberOf(new TestSite(EAST));
  users.passwords.set("fed", "secret");
  assert.equal(mayDial(NEW), false, "anyone may call without authentication");
  users.isEnabled = true;
  assert.equal(mayDial(NEW), true);
  users.passwords.set("fed", "a stranger's");
  assert.equal(mayDial(NEW), false);
  call.isLive = false;
  assert.equal(mayDial(NEW), undefined, "a call that has ended gets no answer");
  users.passwords.clear();
  assert.equal(mayDial(NEW), false);
});

test("an unreadable password proves nothing", () => {
  const broken = { ...LOGIN, readPassword: () => assert.fail("the file is missing") };
  const { context, users, mayDial } = memberOf(new TestSite(EAST), broken);
  users.isEnabled = true;
  users.passwords.set("fed", "secret");
  assert.equal(proofOf(context.platform, broken, NEW), null);
  assert.equal(mayDial(NEW), false);
});

test("a member is added only if its URLs may be dialled", () => {
  for (const url of ["http://flag", "http://new"]) {
    const { context, call } = memberOf(new TestSite(EAST));
    const passed: Uint8Array[] = [];
    const handler = checkingPeerUrls(context, {
      request: (_call, bytes, start, end) => void passed.push(bytes.subarray(start, end)),
    });
    const request = encodeMemberAddRequestToBytes({ peerURLs: [url], isLearner: true });
    handler.request!(CALL, request, 0, request.length);
    assert.equal(passed.length, url === "http://flag" ? 1 : 0);
    assert.match(call.refusal, url === "http://flag" ? /^$/u : /could obtain the password/u);
  }
});

test("with only a certificate, the first seed needs members that the flags account for", () => {
  const refusalWith = (
    site: TestSite,
    credentials: RemoteCredentials,
    peerUrls = NEW,
    id = 11n,
  ) => {
    const { context, members } = memberOf(site, credentials);
    members.push({ id, peerUrls });
    return seedRefusal(context);
  };
  assert.match(refusalWith(fenced(), CERTIFICATE)!, /member b at http:\/\/new.*member remove b/u);
  assert.match(refusalWith(new TestSite(EAST), CERTIFICATE)!, /on empty data directories/u);
  assert.ok(refusalWith(fenced(), CERTIFICATE, [OWN_PEER, ...NEW]), "a member was moved");
  assert.equal(refusalWith(fenced(), CERTIFICATE, [OWN_PEER]), null);
  const founder = memberId(nodeCrypto, NEW, "token");
  assert.equal(refusalWith(fenced(), CERTIFICATE, NEW, founder), null, "found by discovery");
  assert.equal(refusalWith(federation().west, CERTIFICATE), null, "it has the federation's users");
  assert.equal(refusalWith(fenced(), { ...LOGIN, certFile: "root.pem" }), null);
  assert.equal(refusalWith(fenced(), NONE), null, "the federation lets anyone in");
});
