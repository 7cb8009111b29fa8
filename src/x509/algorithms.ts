// The keys and signature algorithms that Go accepts. OpenSSL knows many more, such as SHA-1.

import { check, Der, Tag } from "./der.ts";

/** What Go lets a public key do. */
export interface KeyAbilities {
  readonly signsCertificates: boolean;
  readonly signsHandshakes: boolean;
  /** Go ends a handshake in which any certificate has such a key, to bound its work. */
  readonly isOversized: boolean;
}

const RSA = "1.2.840.113549.1.1.1";
const MGF1 = "1.2.840.113549.1.1.8";
const RSA_PSS = "1.2.840.113549.1.1.10";
/** The identifier of RSA in X.500, which only OpenSSL knows. */
const X500_RSA = "2.5.8.1.1";
const ECDSA = "1.2.840.10045.2.1";
const ED25519 = "1.3.101.112";
const P224 = "1.3.132.0.33";
/** P-256, P-384 and P-521. */
const TLS_CURVES = ["1.2.840.10045.3.1.7", "1.3.132.0.34", "1.3.132.0.35"];
const UNCOMPRESSED_POINT = 4;
/** RSA (PKCS #1 v1.5) and ECDSA, each with SHA-256, SHA-384 or SHA-512. */
const SHA2_SIGNATURE = /^1\.2\.840\.(?:113549\.1\.1\.1[123]|10045\.4\.3\.[234])$/u;
/** The sizes of SHA-256, SHA-384 and SHA-512. */
const HASH_BYTES: Readonly<Record<string, number>> = {
  "2.16.840.1.101.3.4.2.1": 32,
  "2.16.840.1.101.3.4.2.2": 48,
  "2.16.840.1.101.3.4.2.3": 64,
};

// Go's limits for RSA keys.
const RSA_BITS_MIN = 1024;
const RSA_BITS_MAX = 8192;
const RSA_EXPONENT_MAX = 2 ** 31 - 1;

/** Reads a SubjectPublicKeyInfo; null if Go cannot sign with its algorithm. @throws Error */
export function readKeyAbilities(keyInfo: Der): KeyAbilities | null {
  const algorithm = keyInfo.next(Tag.sequence);
  const id = algorithm.next(Tag.oid).asOid();
  const bitString = keyInfo.next(Tag.bitString);
  const key = bitString.asBits();
  check(bitString.bytes[0] === 0, "malformed subjectPublicKey");
  if (id === RSA) {
    check(algorithm.optional(Tag.null)?.bytes.length === 0, "RSA key missing NULL parameters");
    return readRsaKey(new Der(key).next(Tag.sequence));
  }
  if (id === ECDSA) {
    const curve = algorithm.optional(Tag.oid)?.asOid() ?? "";
    check(curve === P224 || TLS_CURVES.includes(curve), "unsupported elliptic curve");
    check(key[0] === UNCOMPRESSED_POINT, "the ECDSA public key is compressed");
    return { signsCertificates: true, signsHandshakes: curve !== P224, isOversized: false };
  }
  const parameters = algorithm.rest();
  if (id !== ED25519) return null;
  check(parameters.length === 0, "Ed25519 key encoded with illegal parameters");
  return { signsCertificates: true, signsHandshakes: true, isOversized: false };
}

/**
 * Refuses a SubjectPublicKeyInfo that makes OpenSSL slow: one with an unusual curve, a large RSA
 * exponent, or a group of its own, as DSA has. @throws Error
 */
export function checkKeyCost(keyInfo: Der): void {
  if (readKeyAbilities(new Der(keyInfo.bytes)) !== null) return;
  const algorithm = keyInfo.next(Tag.sequence);
  const id = algorithm.next(Tag.oid).asOid();
  if (id === RSA_PSS || id === X500_RSA) {
    readRsaKey(new Der(keyInfo.next(Tag.bitString).asBits()).next(Tag.sequence));
  } else check(algorithm.optional(Tag.sequence) === undefined, "unsupported type of public key");
}

function readRsaKey(key: Der): KeyAbilities {
  const modulus = key.next(Tag.integer).asBigInt();
  const exponent = key.next(Tag.integer).asNumber();
  check(modulus > 0n && exponent > 0, "invalid RSA public key");
  const bits = modulus.toString(2).length;
  const isOdd = modulus % 2n === 1n && exponent % 2 === 1;
  const signs = isOdd && bits >= RSA_BITS_MIN && exponent > 1 && exponent <= RSA_EXPONENT_MAX;
  return { signsCertificates: signs, signsHandshakes: signs, isOversized: bits > RSA_BITS_MAX };
}

/** Whether Go checks signatures with this AlgorithmIdentifier. @throws Error if it is malformed. */
export function isSecureAlgorithm(algorithm: Der): boolean {
  const id = algorithm.next(Tag.oid).asOid();
  const [parameters] = algorithm.rest();
  if (id === ED25519) return parameters === undefined;
  if (id !== RSA_PSS) return SHA2_SIGNATURE.test(id);
  try {
    return parameters?.tag === Tag.sequence && isUniformPss(parameters);
  } catch {
    // A missing parameter has its default, which is that of SHA-1.
    return false;
  }
}

/** The message and the mask must use one hash, and the salt must have its size (RFC 4055 §3.1). */
function isUniformPss(parameters: Der): boolean {
  const hashOf = (parent: Der): string => {
    const algorithm = parent.next(Tag.sequence);
    const id = algorithm.next(Tag.oid).asOid();
    check(algorithm.isAtEnd || algorithm.next(Tag.null).bytes.length === 0);
    return id;
  };
  const hash = hashOf(parameters.next(Tag.constructedField));
  const mask = parameters.next(Tag.constructedField + 1).next(Tag.sequence);
  const salt = parameters.next(Tag.constructedField + 2).next(Tag.integer);
  const trailer = parameters.isAtEnd ? undefined : parameters.next(Tag.constructedField + 3);
  return (
    mask.next(Tag.oid).asOid() === MGF1 &&
    hashOf(mask) === hash &&
    salt.asNumber() === HASH_BYTES[hash] &&
    (trailer === undefined || trailer.next(Tag.integer).asNumber() === 1)
  );
}
