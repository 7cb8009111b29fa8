// Authenticates one connection. The state machine trusts the identities that this file finds.

import { hash, timingSafeEqual } from "node:crypto";
import { bufferText, byteBuffer, exactText, toByteString } from "../../../base/text.ts";
import { hostName } from "../../../base/address.ts";
import { canonicalIp, withoutZone } from "../../../base/ip.ts";
import type { ByteSocket } from "../../../platform/network.ts";
import type { Random } from "../../../platform/random.ts";
import type { Identity } from "../protocol/codes.ts";
import { ZkCaller } from "../state/acl.ts";
import { randomBytes, type ZkSettings } from "./settings.ts";

/** Identities enter the log with each batch, and are compared with each entry of an ACL. */
const IDENTITIES_MAX = { count: 32, characters: 4096 } as const;
/** ZooKeeper's clients expect this realm. */
const REALM = "zk-sasl-md5";
const NONCE_BYTES = 24;
/** RFC 2831 §2.1.2. */
const RESPONSE_BYTES_MAX = 4095;
const DIRECTIVE = /[\t-\r ,]*([\w-]+)[\t-\r ]*=[\t-\r ]*(?:"((?:[^"\\]|\\.)*)"|([^\t-\r ",]*))/gy;

/** The identities of a connection. After a failure, the connection must be closed. */
export class ZkLogin {
  caller = new ZkCaller([]);
  /** The first identity that the operator has admitted, or null. Any client can make a digest. */
  user: string | null = null;
  readonly #settings: Pick<ZkSettings, "users" | "superUser">;
  readonly #random: Random;
  #nonce: string | null = null;

  constructor(
    settings: Pick<ZkSettings, "users" | "superUser">,
    random: Random,
    { remoteAddress, tls }: Pick<ByteSocket, "remoteAddress" | "tls">,
  ) {
    this.#settings = settings;
    this.#random = random;
    const ip = canonicalIp(withoutZone(hostName(remoteAddress)));
    if (ip !== null) this.#add({ scheme: "ip", id: ip }, false);
    if (tls?.subject) this.#add({ scheme: "x509", id: tls.subject }, true);
  }

  /** True if a digest has the name of a listed user or of the super user, but not its password. */
  isWrongDigest(secret: string): boolean {
    const { users, superUser } = this.#settings;
    const [name] = secret.split(":", 1);
    const digestOf = (text: string): string => `${name}:${hash("sha1", text, "base64")}`;
    const known = users.has(name) ? [digestOf(`${name}:${users.get(name)}`)] : [];
    if (superUser?.scheme === "digest" && superUser.id.startsWith(`${name}:`))
      known.push(superUser.id);
    return known.length > 0 && !known.some((id) => isSameSecret(id, digestOf(secret)));
  }

  /** Handles `addauth`. Returns false if it fails. */
  addAuth(scheme: string, secret: string): boolean {
    if (scheme === "ip" || scheme === "x509") {
      return this.caller.identities.some((each) => each.scheme === scheme);
    }
    if (scheme !== "digest") return false;
    const [name] = secret.split(":", 1);
    const password = this.#settings.users.get(name);
    const isKnown = isSameSecret(secret, `${name}:${password}`) && password !== undefined;
    return this.#add({ scheme, id: `${name}:${hash("sha1", secret, "base64")}` }, isKnown);
  }

  /**
   * Makes one step of SASL DIGEST-MD5 (RFC 2831). Tokens have one character for each byte.
   * Returns the token of the reply, or null if the login fails.
   */
  sasl(token: string): string | null {
    const nonce = this.#nonce;
    this.#nonce = null;
    if (this.#settings.users.size === 0 || token.length > RESPONSE_BYTES_MAX) return null;
    if (nonce === null) {
      this.#nonce = randomBytes(this.#random, NONCE_BYTES).toString("hex");
      return `realm="${REALM}",nonce="${this.#nonce}",qop="auth",charset=utf-8,algorithm=md5-sess`;
    }
    const fields = new Map<string, string>();
    for (const [, key, quoted, plain] of token.matchAll(DIRECTIVE)) {
      fields.set(key.toLowerCase(), plain ?? quoted.replace(/\\(.)/g, "$1"));
    }
    const sentName = fields.get("username") ?? "";
    const name = exactText(sentName);
    if (name === null) return null;
    const password = this.#settings.users.get(name);
    if (password === undefined || (fields.get("authzid") ?? sentName) !== sentName) return null;
    // The RFC hashes a text as Latin-1 if that is possible. Many clients always use UTF-8.
    for (const encode of [toLatin1IfPossible, toByteString]) {
      const secret = `${encode(name)}:${fields.get("realm") ?? ""}:${encode(password)}`;
      const proof = (method: string): string => proofOf(secret, nonce, fields, method);
      if (!isSameSecret(fields.get("response") ?? "", proof("AUTHENTICATE"))) continue;
      return this.#add({ scheme: "sasl", id: name }, true) ? `rspauth=${proof("")}` : null;
    }
    return null;
  }

  #add(identity: Identity, isAdmitted: boolean): boolean {
    const { scheme, id } = identity;
    const { identities } = this.caller;
    if (identities.some((each) => each.scheme === scheme && each.id === id)) return true;
    const { superUser } = this.#settings;
    const isSuper = superUser?.scheme === scheme && isSameSecret(superUser.id, id);
    const added = isSuper ? [{ scheme: "super", id: "" }, identity] : [identity];
    const caller = new ZkCaller([...identities, ...added]);
    if (identities.length >= IDENTITIES_MAX.count) return false;
    if (caller.text.length > IDENTITIES_MAX.characters) return false;
    this.caller = caller;
    if (isAdmitted || isSuper) this.user ??= `${scheme}:${id}`;
    return true;
  }
}

/** RFC 2831 §2.1.2.1, for the first use of `nonce` and without a security layer. */
function proofOf(
  secret: string,
  nonce: string,
  fields: ReadonlyMap<string, string>,
  method: string,
): string {
  const md5 = (bytes: string): string => hash("md5", byteBuffer(bytes), "hex");
  const cnonce = fields.get("cnonce") ?? "";
  const authzid = fields.has("authzid") ? `:${fields.get("authzid")}` : "";
  const a1 = `${bufferText(Buffer.from(md5(secret), "hex"))}:${nonce}:${cnonce}${authzid}`;
  const a2 = `${method}:${fields.get("digest-uri") ?? ""}`;
  return md5(`${md5(a1)}:${nonce}:00000001:${cnonce}:auth:${md5(a2)}`);
}

function toLatin1IfPossible(text: string): string {
  return /[\u0100-\uffff]/.test(text) ? toByteString(text) : text;
}

function isSameSecret(a: string, b: string): boolean {
  return timingSafeEqual(hash("sha256", a, "buffer"), hash("sha256", b, "buffer"));
}
