import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../base/testing/fast-check.ts";
import { kubernetesYaml, shownYaml } from "./yaml.ts";
import { holdsSecret, kubernetesObject, undisguisedObject } from "./recognize.ts";
import { field, json as resource, pod, secret, stored } from "./testing/objects.ts";

function yamlOf(value: string): string | null {
  const object = kubernetesObject(value);
  return object && kubernetesYaml(object, false);
}

test("a custom resource is recognized, and keeps its large numbers", () => {
  const metadata = '"metadata":{"name":"w","namespace":"n"}';
  const json = `{"apiVersion":"a.io/v1","kind":"Widget",${metadata},"id":9007199254740993}`;
  assert.equal(kubernetesObject(json)?.name, "n/w");
  assert.match(yamlOf(json)!, /^apiVersion: a.io\/v1\nid: 9007199254740993\nkind: Widget\n/);
});

test("fields without a schema are shown by number", () => {
  const value = stored("Future", field(1, field(1, "a")) + field(2, `${field(1, "b")}\x10\x07`));
  const spec = "field 2:\n  field 1: b\n  field 2: 7\n";
  assert.equal(yamlOf(value), `apiVersion: v1\n${spec}kind: Future\nmetadata:\n  name: a\n`);
});

test("damaged protobuf throws nothing", async () => {
  const whole = pod("web", "web:1");
  const damage = fc.uint8Array({ maxLength: 12 }).map((bytes) => String.fromCharCode(...bytes));
  const check = (at: number, bytes: string): void =>
    void yamlOf(whole.slice(0, at) + bytes + whole.slice(at + bytes.length));
  await fc.assert(fc.property(fc.nat(whole.length), damage, check), { numRuns: 1000 });
});

test("a Secret is hidden wherever it is, and a reference to one is not", () => {
  const manifest = { kind: "Secret", data: { a: "hunter" } };
  const hidden = [
    secret("hunter"),
    stored("Secret", field(9, "hunter")),
    resource("u", {}, { items: [null, manifest] }),
    resource("u", {}, { spec: { kind: "Secret", stringData: "hunter" } }),
    resource("u", { annotations: { applied: JSON.stringify(manifest) } }),
    "kind: 'Secret'\ndata:\n  a: hunter",
  ];
  const shown = [
    resource("u", {}, { ref: { kind: "Secret", name: "hunter" } }),
    resource("u", {}, { kind: "SecretStore", data: "hunter" }),
    "hunter",
  ];
  for (const value of [...hidden, ...shown]) {
    const isShown = (isAsked: boolean) =>
      /hunter|aHVudGVy/.test(shownYaml(value, "k", isAsked) ?? value);
    const isPublic = shown.includes(value);
    assert.equal(holdsSecret(value, "k"), !isPublic, value);
    assert.equal(isShown(false), isPublic, value);
    assert.equal(isShown(true), true, value);
  }
  assert.match(
    shownYaml(secret("a"), "k", false)!,
    /password: \(hidden\)\nkind: Secret\n.*name: db/s,
  );
});

test("a Secret stays hidden if one bit of its type is flipped", () => {
  const inJson = JSON.stringify({ kind: "Secret", apiVersion: "v1", data: { a: "hunter" } });
  for (const whole of [secret("hunter"), inJson]) {
    for (let bit = 0; bit < (whole.indexOf("Secret") + "Secret".length) * 8; bit++) {
      const flipped = Buffer.from(whole, "latin1");
      flipped[bit >> 3]! ^= 1 << (bit & 7);
      const value = flipped.toString("latin1");
      assert.equal(holdsSecret(value, "k"), true, value);
      assert.doesNotMatch(shownYaml(value, "k", false) ?? value, /hunter|aHVudGVy/, value);
    }
  }
});

test("a Secret at its key stays hidden, whichever of its bytes are damaged", async () => {
  const key = "/any/prefix/secrets/shop/db";
  const entry = field(1, "password") + field(2, "hunter");
  const inJson = JSON.stringify({ kind: "Secret", apiVersion: "v1", data: { a: "hunter" } });
  const applied = field(12, field(1, "applied") + field(2, inJson));
  const metadata = field(1, "db") + field(3, "shop") + applied;
  const inProtobuf = stored("Secret", field(1, metadata) + field(2, entry));
  const check = (value: string): void => {
    assert.equal(holdsSecret(value, key), true, value);
    const shown = [shownYaml(value, key, false) ?? value, undisguisedObject(value, key)?.name];
    assert.doesNotMatch(shown.join(), /hunter|aHVudGVy/, JSON.stringify(value));
  };
  const withByte = (value: string, at: number, byte: number): string =>
    value.slice(0, at) + String.fromCharCode(byte) + value.slice(at + 1);
  for (let at = 0; at < inProtobuf.length; at++) {
    // Tags and lengths get every value that fits into one byte.
    if (/[a-z":]/.test(inProtobuf[at]!) && at !== inProtobuf.indexOf(applied)) continue;
    for (let byte = 0; byte < 128; byte++) check(withByte(inProtobuf, at, byte));
  }
  const damage = fc.array(fc.tuple(fc.nat(24), fc.nat(255)), { minLength: 2, maxLength: 8 });
  const property = fc.property(fc.constantFrom(inProtobuf, inJson), damage, (whole, bytes) =>
    check(bytes.reduce((value, [at, byte]) => withByte(value, at, byte), whole)),
  );
  await fc.assert(property, { numRuns: 500 });
  assert.equal(holdsSecret("k8s:enc:aescbc:v1:a:", key), false, "ciphertext is no secret");
  assert.equal(holdsSecret(pod("web", "1"), "/registry/pods/secrets/web"), false);
});
