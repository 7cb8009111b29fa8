import { createCipheriv, createDecipheriv, createSecretKey, randomBytes } from "node:crypto";
import type { Ciphers } from "../ciphers.ts";
import { keyId } from "./encryption-key.ts";

/** The default initial value of RFC 3394, section 2.2.3.1. */
const WRAP_IV = Buffer.alloc(8, 0xa6);

/** The ciphers of OpenSSL, through Node. */
export const nodeCiphers: Ciphers = {
  randomBytes,
  keyId,
  wrap: (masterKey, key) => createCipheriv("id-aes256-wrap", masterKey, WRAP_IV).update(key),
  unwrap(masterKey, wrapped) {
    const decipher = createDecipheriv("id-aes256-wrap", masterKey, WRAP_IV);
    try {
      return decipher.update(wrapped);
    } catch {
      return null;
    }
  },
  xts(bytes) {
    const key = createSecretKey(bytes);
    const tweak = Buffer.alloc(16);
    const tweakOf = (unit: number): Buffer => {
      tweak.writeUIntLE(unit, 0, 6);
      return tweak;
    };
    return {
      encrypt: (unit, data) => createCipheriv("aes-256-xts", key, tweakOf(unit)).update(data),
      decrypt: (unit, data) => createDecipheriv("aes-256-xts", key, tweakOf(unit)).update(data),
    };
  },
};
