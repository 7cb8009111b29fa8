import assert from "node:assert/strict";
import { generateKeyPairSync, type KeyObject } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { after, test } from "node:test";
import type { Jwt } from "../crypto.ts";
import { openJwt } from "./jwt.ts";

const DIR = mkdtempSync(path.join(tmpdir(), "skein-jwt-"));
after(() => rmSync(DIR, { recursive: true }));
const CLAIMS = { username: "ann", revision: 7, expiresMs: 5000 };

function save(name: string, pair: { privateKey: KeyObject; publicKey: KeyObject }): string {
  const file = path.join(DIR, name);
  writeFileSync(file, pair.privateKey.export({ type: "pkcs8", format: "pem" }));
  writeFileSync(`${file}.pub`, pair.publicKey.export({ type: "spki", format: "pem" }));
  return file;
}

const curve = (namedCurve: string) => save(namedCurve, generateKeyPairSync("ec", { namedCurve }));
const RSA = save("rsa", generateKeyPairSync("rsa", { modulusLength: 2048 }));
const KEYS: Record<string, string> = {
  ES256: curve("P-256"),
  ES384: curve("P-384"),
  ES512: curve("P-521"),
  EdDSA: save("ed", generateKeyPairSync("ed25519")),
};
const open = (signMethod: string, privateKeyFile: string, publicKeyFile = ""): Jwt =>
  openJwt({ signMethod, privateKeyFile, publicKeyFile });
const sign = (jwt: Jwt, claims = CLAIMS) =>
  new Promise((done) => jwt.sign(claims, done)).then(String);
const verify = (jwt: Jwt, token: string, wallMs = 4999) =>
  new Promise((done) => jwt.verify(token, wallMs, done));

test("each method accepts its own tokens until they expire, and no altered one", async () => {
  const methods = ["HS", "RS", "PS", "ES"].flatMap((kind) =>
    [256, 384, 512].map((bits) => `${kind}${bits}`),
  );
  for (const method of [...methods, "EdDSA"]) {
    const jwt = open(method, KEYS[method] ?? RSA);
    const token = await sign(jwt);
    assert.deepEqual(await verify(jwt, token), CLAIMS, method);
    assert.equal(await verify(jwt, token, 5000), null);
    const [, asRoot] = (await sign(jwt, { ...CLAIMS, username: "root" })).split(".");
    assert.equal(await verify(jwt, token.split(".").with(1, asRoot).join(".")), null);
  }
});

test("a public key verifies only the configured method, and cannot sign", async () => {
  const jwt = open("RS256", "", `${RSA}.pub`);
  const token = await sign(open("RS256", RSA));
  assert.deepEqual(await verify(jwt, token), CLAIMS);
  const unsigned = `${Buffer.from('{"alg":"none"}').toString("base64url")}.${token.split(".")[1]}.`;
  for (const other of [
    unsigned,
    await sign(open("HS256", `${RSA}.pub`)),
    await sign(open("RS512", RSA)),
  ]) {
    assert.equal(await verify(jwt, other), null);
  }
  assert.match(await sign(jwt), /verify-only key/u);
});

test("unusable keys are refused with the name of the file", () => {
  assert.throws(() => open("HS256", "", RSA), /missing key data/u);
  assert.throws(() => open("RS256", `${RSA}.pub`), /invalid auth options: .*rsa\.pub/u);
  assert.throws(() => open("ES256", RSA), /rsa: ES256 needs/u);
  assert.throws(() => open("ES256", KEYS["ES256"], `${KEYS["ES384"]}.pub`), /don't match.*P-384/u);
});
