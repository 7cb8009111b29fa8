import assert from "node:assert/strict";
import { test } from "node:test";
import { hash } from "node:crypto";
import { SeededRandom } from "../../../sim/world/random.ts";
import { callerOf } from "../testing/machine-rig.ts";
import { ZkLogin } from "./login.ts";

/** The digest of "super:test". */
const SUPER = "digest:super:D/InIHSb7yEEbrWz8b9l71RjZJU=";

function loginOf(superName = SUPER, subject = "", remoteAddress = "@"): ZkLogin {
  const users = new Map([["ann", "sécret"]]);
  const settings = { users, superUser: callerOf(superName).identities[0] };
  const tls = { commonName: null, subject };
  return new ZkLogin(settings, new SeededRandom(1), { remoteAddress, tls });
}

const namesOf = ({ caller }: ZkLogin) =>
  caller.identities.map((each) => `${each.scheme}:${each.id}`);

/** A client's response to a challenge, and the reply that it expects. */
function respond(challenge: string, name: string, password: string, authzid = ""): string[] {
  const md5 = (text: string) => hash("md5", Buffer.from(text, "latin1"), "buffer");
  const hex = (text: string) => md5(text).toString("hex");
  const [, nonce] = /nonce="(\w{48})"/.exec(challenge)!;
  const secret = md5(`${name}:r:${password}`).toString("latin1");
  const key = hex(`${secret}:${nonce}:c",d${authzid && `:${authzid}`}`);
  const proof = (method: string) => hex(`${key}:${nonce}:00000001:c",d:auth:${hex(`${method}:u`)}`);
  const fields = `Username="${name}", realm = "r",cnonce="c\\",d",digest-uri="u"`;
  const last = authzid && `,authzid="${authzid}"`;
  return [`${fields},response=${proof("AUTHENTICATE")}${last}`, `rspauth=${proof("")}`];
}

test("the address and the certificate are identities, and only the certificate is a login", () => {
  const plain = loginOf(SUPER, "", "[fe80::1%eth0]:5");
  const secure = loginOf("x509:CN=a", "CN=a");
  assert.deepEqual(namesOf(plain), ["ip:fe80::1"]);
  assert.equal(plain.user, null);
  assert.deepEqual(namesOf(secure), ["super:", "x509:CN=a"]);
  const other = loginOf("sasl:CN=a", "CN=a");
  assert.deepEqual(namesOf(other), ["x509:CN=a"]);
  assert.equal(other.user, "x509:CN=a");
  const schemes = ["ip", "x509", "sasl", "super", "world"];
  assert.deepEqual(
    schemes.filter((each) => plain.addAuth(each, "a")),
    ["ip"],
  );
  assert.deepEqual(
    schemes.filter((each) => secure.addAuth(each, "a")),
    ["x509"],
  );
});

test("any digest is an identity, but only a listed one is a login", () => {
  const login = loginOf();
  for (const secret of ["ann:wrong", "bob:undefined", "super:wrong", "ann", "ann"]) {
    assert.equal(login.addAuth("digest", secret), true);
    assert.equal(login.user, null);
  }
  login.addAuth("digest", "super:test");
  assert.deepEqual(namesOf(login).slice(4), ["super:", SUPER]);
  assert.equal(login.user, SUPER);
  const listed = loginOf();
  listed.addAuth("digest", "ann:sécret");
  assert.deepEqual([listed.user], namesOf(listed));
});

test("the identities of a connection are limited in number and size", () => {
  const login = loginOf();
  assert.equal(login.addAuth("digest", "a".repeat(4096)), false);
  for (let at = 0; at <= 32; at++) assert.equal(login.addAuth("digest", `${at}:a`), at < 32);
  assert.equal(namesOf(login).length, 32);
});

test("SASL accepts only the password of a listed user, for that user", () => {
  const cases = [
    ["ann", "sécret", "", true],
    ["ann", "s\xc3\xa9cret", "ann", true],
    ["ann", "secret", "", false],
    ["ann", "sécret", "root", false],
    ["bob", "undefined", "", false],
  ] as const;
  for (const [name, password, authzid, isValid] of cases) {
    const login = loginOf();
    const [response, expected] = respond(login.sasl("")!, name, password, authzid);
    const outcome = [login.sasl(response), login.user, namesOf(login)];
    assert.deepEqual(outcome, isValid ? [expected, "sasl:ann", ["sasl:ann"]] : [null, null, []]);
  }
});

test("a SASL response is valid only for its own challenge", () => {
  const login = loginOf();
  const [response] = respond(login.sasl("")!, "ann", "sécret");
  assert.equal(login.sasl(response.padEnd(4096)), null);
  assert.match(login.sasl(response)!, /^realm="zk-sasl-md5"/);
  assert.equal(login.sasl(response), null);
  assert.equal(login.user, null);
});
