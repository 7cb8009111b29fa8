// Fixed keys and repeatable signatures, so that a seed gives the same inputs in every run.

import {
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  hash,
  type KeyObject,
} from "node:crypto";
import { readFileSync } from "node:fs";
import { Der } from "../../../src/x509/der.ts";
import { pemBlocks } from "../../../src/x509/pem.ts";
import { bigInteger, sequence } from "../../../src/x509/testing/asn1.ts";

const FILE = readFileSync(new URL("keys.txt", import.meta.url), "latin1");

/** The keys of `keys.txt`, which names their types. */
export const KEYS = pemBlocks(FILE).map(({ der }) => {
  const privateKey = createPrivateKey({ key: der, format: "der", type: "pkcs8" });
  return {
    privateKey,
    keyInfo: createPublicKey(privateKey).export({ type: "spki", format: "der" }),
    ecdsa: privateKey.asymmetricKeyType === "ec" ? ecdsaNumbers(privateKey) : null,
  };
});
/** This many keys at the start of `KEYS` are fast, and Go supports them. */
export const ORDINARY_KEYS = 8;

/** Signs with the nonce 1 (SEC 1 §4.1.3), which reveals the key. Node takes a random nonce. */
export function signEcdsa(algorithm: string, data: Buffer, key: number): Buffer {
  const { secret, order, generatorX } = KEYS[key]!.ecdsa!;
  const digest = hash(algorithm, data, "buffer");
  const excessBits = Math.max(0, 8 * digest.length - order.toString(2).length);
  const proof = ((unsigned(digest) >> BigInt(excessBits)) + generatorX * secret) % order;
  return sequence(bigInteger(generatorX), bigInteger(proof));
}

/** Takes the curve's numbers from a key with explicit parameters (SEC 1 §C.2). */
function ecdsaNumbers(key: KeyObject) {
  const namedCurve = key.asymmetricKeyDetails!.namedCurve!;
  const { privateKey } = generateKeyPairSync("ec", { namedCurve, paramEncoding: "explicit" });
  const fieldsOf = (each: KeyObject): Der[] =>
    new Der(each.export({ type: "sec1", format: "der" })).next().rest();
  const [, , , generator, order] = fieldsOf(privateKey)[2]!.next().rest();
  return {
    secret: unsigned(fieldsOf(key)[1]!.bytes),
    order: order!.asBigInt(),
    generatorX: unsigned(generator!.bytes.subarray(1, (generator!.bytes.length + 1) / 2)),
  };
}

function unsigned(bytes: Buffer): bigint {
  return BigInt(`0x${bytes.toString("hex")}`);
}
