import { createHash } from "node:crypto";
import type { Crypto } from "../crypto.ts";
import { openJwt } from "./jwt.ts";
import { NODE_PASSWORDS } from "./passwords.ts";

/** Cryptography of OpenSSL, through Node. */
export const nodeCrypto: Crypto = {
  passwords: NODE_PASSWORDS,
  openJwt,
  sha1: (bytes) => createHash("sha1").update(bytes).digest(),
  newSha256: () => {
    const hash = createHash("sha256");
    return { update: (bytes) => void hash.update(bytes), finish: () => hash.digest() };
  },
};
