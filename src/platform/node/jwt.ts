/** JSON Web Tokens with etcd's claims. The library is loaded on first use. */
import { createPublicKey, createSecretKey, type KeyObject } from "node:crypto";
import { readFileSync } from "node:fs";
import { parsePrivateKey } from "../../x509/pem.ts";
import type { Jwt, JwtClaims, JwtKeyOptions } from "../crypto.ts";

/** RFC 7518 §3.3 requires this size, and the library enforces it. */
const RSA_BITS_MIN = 2048;
/** OpenSSL's name for the key type or curve of each method. The other methods use RSA. */
const KEY_KINDS: Readonly<Record<string, string>> = {
  ES256: "prime256v1",
  ES384: "secp384r1",
  ES512: "secp521r1",
  EdDSA: "ed25519",
};

interface Keys {
  readonly signing: KeyObject | null;
  readonly verifying: KeyObject;
}

/** See `Crypto.openJwt`. */
export function openJwt(options: JwtKeyOptions): Jwt {
  const { signMethod } = options;
  const { signing, verifying } = readKeys(options);

  async function sign({ username, revision, expiresMs, passwordId }: JwtClaims): Promise<string> {
    if (signing === null) throw new Error("auth: token signing attempted with verify-only key");
    const { SignJWT } = await import("jose/jwt/sign");
    return new SignJWT({ exp: Math.floor(expiresMs / 1000), revision, username, passwordId })
      .setProtectedHeader({ alg: signMethod, typ: "JWT" })
      .sign(signing);
  }

  async function verify(token: string, wallMs: number): Promise<JwtClaims | null> {
    const { jwtVerify } = await import("jose/jwt/verify");
    const rules = { algorithms: [signMethod], currentDate: new Date(wallMs) };
    const { payload } = await jwtVerify(token, verifying, rules);
    const { username, revision, exp = Infinity, passwordId } = payload;
    if (typeof username !== "string" || typeof revision !== "number" || revision < 0) return null;
    // Both values go into log entries, which every member must be able to decode.
    return {
      username: username.toWellFormed(),
      revision: Math.min(Math.trunc(revision), Number.MAX_SAFE_INTEGER),
      expiresMs: exp * 1000,
      ...(typeof passwordId === "string" && { passwordId }),
    };
  }

  return {
    sign: (claims, done) => void sign(claims).then(done, done),
    verify: (token, wallMs, done) => void verify(token, wallMs).then(done, () => done(null)),
  };
}

function readKeys({ signMethod, privateKeyFile, publicKeyFile }: JwtKeyOptions): Keys {
  const isSymmetric = signMethod.startsWith("HS");
  const signing = readKey(
    privateKeyFile,
    isSymmetric ? createSecretKey : (bytes) => parsePrivateKey(String(bytes)),
  );
  const given = isSymmetric ? signing : readKey(publicKeyFile, createPublicKey);
  const verifying = isSymmetric || signing === null ? given : createPublicKey(signing);
  if (verifying === null) throw new Error("auth: missing key data");
  if (given !== null && !given.equals(verifying)) {
    const files = `${publicKeyFile}, ${privateKeyFile}`;
    throw new Error(`auth: public and private keys don't match: ${files}`);
  }
  if (!isSymmetric) checkKind(verifying, signMethod, privateKeyFile || publicKeyFile);
  return { signing, verifying };
}

function checkKind(key: KeyObject, signMethod: string, file: string): void {
  const { namedCurve, modulusLength = Infinity } = key.asymmetricKeyDetails ?? {};
  const wanted = KEY_KINDS[signMethod] ?? "rsa";
  if ((namedCurve ?? key.asymmetricKeyType) !== wanted) {
    throw new Error(`${file}: ${signMethod} needs a key of type ${wanted}`);
  }
  if (modulusLength < RSA_BITS_MIN) {
    throw new Error(`${file}: an RSA key needs at least ${RSA_BITS_MIN} bits`);
  }
}

/** Returns null if no file is named or the file is empty. */
function readKey(file: string, parse: (bytes: Buffer) => KeyObject): KeyObject | null {
  if (file === "") return null;
  try {
    const bytes = readFileSync(file);
    return bytes.length === 0 ? null : parse(bytes);
  } catch (cause) {
    throw new Error(`auth: invalid auth options: ${file}: ${(cause as Error).message}`, { cause });
  }
}
