import assert from "node:assert/strict";
import { test } from "node:test";
import { deflateRawSync } from "node:zlib";
import { fc } from "../base/testing/fast-check.ts";
import { INFLATED_BYTES_MAX, unframe } from "./compression.ts";
import { inspectValue } from "./inspect.ts";
import { holdsSecret, isOpaque, isStoredObject, kubernetesObject } from "./recognize.ts";
import { compressed, framed } from "./testing/frames.ts";
import { json, pod, secret } from "./testing/objects.ts";
import { shownYaml } from "./yaml.ts";

const SECRET = secret("hunter".repeat(9));
/** `SECRET`, as the code of k8s.io/apiserver v0.38.0 has compressed it. */
const FROM_KUBERNETES = Buffer.from(
  "006b3873017655b333a301accc310e4040100550b610f951fd9b6844add23b81b5936c22416606b77066679068" +
    "5ef9d6de0a340857cb6a9245c5f9941811528c03ea6336bb774decf2b9b968fe287f38de000000ffff",
  "hex",
).toString("latin1");

function bytes(text: string): Buffer {
  return Buffer.from(text, "latin1");
}

function stateOf(value: string, key = "/registry/secrets/shop/db"): string {
  return inspectValue(bytes(key), bytes(value)).state;
}

test("a compressed value is read as the object in it", () => {
  for (const value of [FROM_KUBERNETES, framed(0, SECRET)]) {
    assert.deepEqual(kubernetesObject(value), kubernetesObject(SECRET));
    assert.equal(isStoredObject(value), true);
    assert.equal(shownYaml(value, "k", true), shownYaml(SECRET, "k", true));
    assert.equal(stateOf(value), "decoded");
  }
  assert.equal(kubernetesObject(compressed(json("u")))?.encoding, "json");
  assert.equal(isOpaque(compressed("\xd9\xd9\xf7")), true);
});

test("any content comes back, up to the limit of an API server", async () => {
  const check = (part: Uint8Array, times: number): void => {
    const content = Buffer.concat(Array.from({ length: times }, () => part));
    assert.deepEqual(
      unframe(bytes(compressed(content.toString("latin1")))),
      new Uint8Array(content),
    );
  };
  const part = fc.uint8Array({ minLength: 1, maxLength: 20_000, size: "max" });
  await fc.assert(fc.property(part, fc.integer({ min: 1, max: 5 }), check), { numRuns: 10 });
  check(new Uint8Array(INFLATED_BYTES_MAX), 1);
  assert.equal(unframe(bytes(compressed("a".repeat(INFLATED_BYTES_MAX + 1)))), "unreadable");
});

test("a stream must have the length that its frame declares", () => {
  const stream = deflateRawSync("abc").toString("latin1");
  for (const body of [`\x02${stream}`, `\x04${stream}`, "\x03\xff\xff", "\x03", "\x80", ""]) {
    assert.equal(unframe(bytes(framed(1, body))), "unreadable");
  }
});

test("each flipped bit of a frame is damage, and shows no Secret", () => {
  for (const frame of [FROM_KUBERNETES, framed(0, SECRET)]) {
    for (let bit = 0; bit < frame.length * 8; bit++) {
      const flipped = bytes(frame);
      flipped[bit >> 3]! ^= 1 << (bit & 7);
      const value = flipped.toString("latin1");
      assert.equal(stateOf(value), "damaged", `bit ${bit}`);
      assert.equal(stateOf(value, "/registry/mine/a"), "unknown", `bit ${bit}`);
      assert.equal(holdsSecret(value, "k"), true, `bit ${bit}`);
    }
  }
});

test("a Secret is hidden in any encoding, also in one that cannot be read", () => {
  const hidden = {
    compressed: FROM_KUBERNETES,
    "a manifest": compressed("kind: Secret\ndata:\n  a: hunter"),
    "a later algorithm": framed(2, "hunter"),
    "two frames": compressed(FROM_KUBERNETES),
    CBOR: "\xd9\xd9\xf7\xa2DkindFSecretDdataFhunter",
    "a lost magic": `\0\0\0\0${SECRET.slice(4)}`,
  };
  for (const [name, value] of Object.entries(hidden)) {
    assert.doesNotMatch(shownYaml(value, "k", false) ?? "hunter", /hunter|aHVudGVy/, name);
  }
  assert.equal(holdsSecret(compressed(pod("web", "web:1")), "k"), false);
  assert.equal(stateOf(hidden["a later algorithm"]), "unknown");
});
