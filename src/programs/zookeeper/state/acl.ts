// Access control lists, and what they allow a caller.

import { crc32 } from "node:zlib";
import { canonicalIp } from "../../../base/ip.ts";
import { unicodeEscape } from "../../common/pieces.ts";
import { type AclEntry, type Identity, OPEN_ACL } from "../protocol/codes.ts";

/** The longest `Acl.text`. With 1 MiB of data, a node then still fits one request of etcd. */
export const ACL_CHARACTERS_MAX = 128 * 1024;
/** What the `auth` entries of one ACL may expand to, so that a small request stays cheap. */
const EXPANDED_CHARACTERS_MAX = 2048;
/** Most trees have a handful of short ACLs. Sharing others would only fill the table. */
const SHARED = { countMax: 1024, charactersMax: 1024 } as const;
/** The schemes for which an `auth` entry stands. */
const LOGIN_SCHEMES: ReadonlySet<string> = new Set(["digest", "sasl", "x509"]);
/** The size of a Java hash table with fewer than twelve entries. */
const JAVA_BUCKETS = 16;

/** An immutable ACL, which many nodes may share. */
export interface Acl {
  /** The permissions by `keyOf` an identity, so that a check never searches a long list. */
  readonly grants: ReadonlyMap<string, number>;
  readonly hasNetworks: boolean;
  /** The stored form, in ASCII: JSON such as `[["world","anyone",31]]`. */
  readonly text: string;
  readonly hash: number;
}

/** Creates ACLs, so that equal ones usually share their memory. */
export class AclTable {
  readonly #byJson = new Map<string, Acl>();
  readonly #open = this.of(OPEN_ACL);

  of(entries: readonly AclEntry[]): Acl {
    const json = JSON.stringify(entries.map(({ scheme, id, perms }) => [scheme, id, perms]));
    const known = this.#byJson.get(json);
    if (known !== undefined) return known;
    const text = toAscii(json);
    const grants = new Map<string, number>();
    for (const entry of entries) {
      const key = keyOf(entry);
      grants.set(key, (grants.get(key) ?? 0) | entry.perms);
    }
    const hasNetworks = entries.some(({ scheme }) => scheme === "ip");
    const acl = { grants, hasNetworks, text, hash: crc32(text) };
    if (this.#byJson.size === SHARED.countMax) this.#byJson.clear();
    if (json.length <= SHARED.charactersMax) this.#byJson.set(json, acl);
    return acl;
  }

  /** The ACL to store for a request, with `auth` replaced by the caller. Null if it is invalid. */
  resolve(requested: readonly AclEntry[], caller: ZkCaller): Acl | null {
    if (requested === OPEN_ACL) return this.#open;
    const entries: AclEntry[] = [];
    let characters = 0;
    let expanded = 0;
    for (const entry of withoutRepeats(requested)) {
      const isAuth = entry.scheme === "auth";
      if (isAuth ? caller.logins.length === 0 : !isValidIdentity(entry)) return null;
      if (isAuth) expanded += caller.loginCharacters;
      else characters += entry.id.length;
      if (expanded > EXPANDED_CHARACTERS_MAX || characters > ACL_CHARACTERS_MAX) return null;
      for (const { scheme, id } of isAuth ? caller.logins : [entry]) {
        entries.push({ perms: entry.perms, scheme, id });
      }
    }
    const acl = this.of(entries);
    return entries.length > 0 && acl.text.length <= ACL_CHARACTERS_MAX ? acl : null;
  }
}

/** The identities of a connection at one time. The scheme `super` passes every check. */
export class ZkCaller {
  readonly identities: readonly Identity[];
  /** The identities that come from a password or a certificate, in ZooKeeper's order. */
  readonly logins: readonly Identity[];
  /** The identities as JSON, for the log. */
  readonly text: string;
  #loginCharacters: number | undefined;
  readonly #isSuper: boolean;
  readonly #keys: readonly string[];
  /** Those keys, and the keys of all networks that contain the caller's address. */
  #keysWithNetworks: readonly string[] | undefined;

  constructor(identities: readonly Identity[]) {
    this.identities = identities;
    this.logins = identities
      .filter(({ scheme }) => LOGIN_SCHEMES.has(scheme))
      .sort((a, b) => javaBucketOf(a) - javaBucketOf(b));
    this.text = JSON.stringify(identities);
    this.#isSuper = identities.some(({ scheme }) => scheme === "super");
    this.#keys = ["world:anyone", ...this.logins.map(keyOf)];
  }

  /** About what one `auth` entry adds to `Acl.text`. */
  get loginCharacters(): number {
    return (this.#loginCharacters ??= toAscii(JSON.stringify(this.logins)).length);
  }

  /** True if `acl` grants the caller at least one of the `Perm` bits in `perms`. */
  may(perms: number, acl: Acl): boolean {
    const keys = acl.hasNetworks
      ? (this.#keysWithNetworks ??= [...this.#keys, ...this.identities.flatMap(networksAround)])
      : this.#keys;
    return this.#isSuper || keys.some((key) => ((acl.grants.get(key) ?? 0) & perms) !== 0);
  }
}

/** The entries of an ACL, in their order. Few requests need them, so they are not kept. */
export function entriesOf({ text }: Acl): AclEntry[] {
  const rows = JSON.parse(text) as [string, string, number][];
  return rows.map(([scheme, id, perms]) => ({ perms, scheme, id }));
}

/** True if an ACL may name this identity. */
export function isValidIdentity({ scheme, id }: Identity): boolean {
  switch (scheme) {
    case "world":
      return id === "anyone";
    case "digest":
      return /^[^:]*:[^:]+$/.test(id);
    case "ip":
      return parseNetwork(id) !== null;
    case "x509":
      return /^[\t-\r ]*[\w.]+[\t-\r ]*=/.test(id);
    default:
      return scheme === "sasl";
  }
}

/**
 * ZooKeeper keeps the identities of a connection in a hash table, so an `auth` entry expands in the
 * order of their buckets. The hash is the one that Jute generates for a record of two strings.
 */
function javaBucketOf({ scheme, id }: Identity): number {
  const hash = (37 * (37 * 17 + javaHashOf(scheme)) + javaHashOf(id)) | 0;
  return (hash ^ (hash >>> 16)) & (JAVA_BUCKETS - 1);
}

/** Java's `String.hashCode`. */
function javaHashOf(text: string): number {
  let hash = 0;
  for (let at = 0; at < text.length; at++) hash = (31 * hash + text.charCodeAt(at)) | 0;
  return hash;
}

function toAscii(json: string): string {
  return json.replace(/[^ -~]/g, unicodeEscape);
}

function withoutRepeats(entries: readonly AclEntry[]): Iterable<AclEntry> {
  if (entries.length === 1) return entries;
  return new Map(entries.map((entry) => [JSON.stringify(entry), entry])).values();
}

function keyOf({ scheme, id }: Identity): string {
  const network = scheme === "ip" ? parseNetwork(id) : null;
  return network === null ? `${scheme}:${id}` : networkKey(...network);
}

function networksAround({ scheme, id }: Identity): string[] {
  const network = scheme === "ip" ? parseNetwork(id) : null;
  if (network === null) return [];
  const [bytes, bits] = network;
  return Array.from({ length: bits + 1 }, (_, kept) => networkKey(bytes, kept));
}

/** Has one character for the length of the prefix, and one for each masked byte. */
function networkKey(bytes: readonly number[], bits: number): string {
  const masked = bytes.map(
    (byte, at) => byte & (0xff00 >> Math.min(Math.max(bits - 8 * at, 0), 8)),
  );
  return String.fromCharCode(0, bits, ...masked);
}

/** The 4 or 16 bytes of an address such as "10.0.0.0/8", and the length of its prefix. */
function parseNetwork(text: string): [bytes: number[], bits: number] | null {
  const [, address = "", length] = /^([^/]{1,45})(?:\/(\d{1,3}))?$/.exec(text) ?? [];
  const ip = canonicalIp(address);
  if (ip === null) return null;
  const bytes = ip.includes(":") ? ipv6Bytes(ip) : ip.split(".").map(Number);
  const bits = Number(length ?? 8 * bytes.length);
  return bits > 8 * bytes.length ? null : [bytes, bits];
}

function ipv6Bytes(ip: string): number[] {
  const groups = ip.split(":");
  const bytes = new Array<number>(16).fill(0);
  const gap = groups.indexOf("");
  for (const [index, group] of groups.entries()) {
    if (group === "") continue;
    // The groups after "::" are counted from the end.
    const at = 2 * (index < gap ? index : index + 8 - groups.length);
    const value = parseInt(group, 16);
    bytes[at] = value >> 8;
    bytes[at + 1] = value & 0xff;
  }
  return bytes;
}
