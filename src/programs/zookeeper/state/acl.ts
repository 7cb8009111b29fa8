// Access control lists, and what they allow a caller.

import { crc32 } from "node:zlib";
import { canonicalIp } from "../../../base/ip.ts";
import { unicodeEscape } from "../../common/pieces.ts";
import { type AclEntry, type Identity, Perm } from "../protocol/codes.ts";

/** The longest `Acl.text`. With 1 MiB of data, a node then still fits one request of etcd. */
export const ACL_CHARACTERS_MAX = 128 * 1024;
/** Most trees have a handful of short ACLs. Sharing others would only fill the table. */
const SHARED = { countMax: 1024, charactersMax: 1024 } as const;
/** The schemes for which an `auth` entry stands. */
const LOGIN_SCHEMES: ReadonlySet<string> = new Set(["digest", "sasl", "x509"]);

/** An immutable ACL, which many nodes may share. */
export interface Acl {
  readonly entries: readonly AclEntry[];
  /** The stored form, in ASCII: JSON such as `[["world","anyone",31]]`. */
  readonly text: string;
  readonly hash: number;
}

/** Creates ACLs, so that equal ones usually share their memory. */
export class AclTable {
  readonly #byJson = new Map<string, Acl>();

  of(entries: readonly AclEntry[]): Acl {
    const json = JSON.stringify(entries.map(({ scheme, id, perms }) => [scheme, id, perms]));
    const known = this.#byJson.get(json);
    if (known !== undefined) return known;
    const text = json.replace(/[^ -~]/g, unicodeEscape);
    const acl = { entries, text, hash: crc32(text) };
    if (this.#byJson.size === SHARED.countMax) this.#byJson.clear();
    if (json.length <= SHARED.charactersMax) this.#byJson.set(json, acl);
    return acl;
  }

  /** The ACL to store for a request, with `auth` replaced by the caller. Null if it is invalid. */
  resolve(requested: readonly AclEntry[], caller: ZkCaller): Acl | null {
    const entries: AclEntry[] = [];
    let characters = 0;
    for (const entry of withoutRepeats(requested)) {
      const isAuth = entry.scheme === "auth";
      if (isAuth ? caller.logins.length === 0 : !isValidIdentity(entry)) return null;
      for (const { scheme, id } of isAuth ? caller.logins : [entry]) {
        entries.push({ perms: entry.perms, scheme, id });
        characters += scheme.length + id.length;
      }
      // Many `auth` entries would otherwise expand to hundreds of megabytes.
      if (characters > ACL_CHARACTERS_MAX) return null;
    }
    const acl = this.of(entries);
    return entries.length > 0 && acl.text.length <= ACL_CHARACTERS_MAX ? acl : null;
  }
}

/** The identities of a connection at one time. The scheme `super` passes every check. */
export class ZkCaller {
  readonly identities: readonly Identity[];
  /** The identities that come from a password or a certificate. */
  readonly logins: readonly Identity[];
  /** The identities as JSON, for the log. */
  readonly text: string;
  /** Without this cache, a `multi` could have a long ACL searched for each of its operations. */
  readonly #granted = new WeakMap<Acl, number>();

  constructor(identities: readonly Identity[]) {
    this.identities = identities;
    this.logins = identities.filter(({ scheme }) => LOGIN_SCHEMES.has(scheme));
    this.text = JSON.stringify(identities);
  }

  /** True if `acl` grants the caller at least one of the `Perm` bits in `perms`. */
  may(perms: number, acl: Acl): boolean {
    let granted = this.#granted.get(acl);
    if (granted === undefined) {
      granted = this.identities.some(({ scheme }) => scheme === "super") ? Perm.all : 0;
      for (const entry of acl.entries) if (this.#matches(entry)) granted |= entry.perms;
      this.#granted.set(acl, granted);
    }
    return (granted & perms) !== 0;
  }

  #matches({ scheme, id }: Identity): boolean {
    if (scheme === "world") return id === "anyone";
    return this.identities.some(
      (own) => own.scheme === scheme && (scheme === "ip" ? isInNetwork(own.id, id) : own.id === id),
    );
  }
}

/** True if an ACL may name this identity. */
export function isValidIdentity({ scheme, id }: Identity): boolean {
  switch (scheme) {
    case "world":
      return id === "anyone";
    case "digest":
      return /^[^:]*:[^:]+$/.test(id);
    case "ip":
      return networkBits(id) !== null;
    case "x509":
      return /^\s*[\w.]+\s*=/.test(id);
    default:
      return scheme === "sasl";
  }
}

function withoutRepeats(entries: readonly AclEntry[]): Iterable<AclEntry> {
  if (entries.length === 1) return entries;
  return new Map(entries.map((entry) => [JSON.stringify(entry), entry])).values();
}

function isInNetwork(address: string, network: string): boolean {
  const [own, wanted] = [networkBits(address), networkBits(network)];
  return own !== null && wanted !== null && own.startsWith(wanted);
}

/** The family and the significant bits of an address: "10.0.0.0/6" is "32:000010". */
function networkBits(text: string): string | null {
  const [, address = "", length] = /^([^/]{1,45})(?:\/(\d{1,3}))?$/.exec(text) ?? [];
  const ip = canonicalIp(address);
  if (ip === null) return null;
  const [radix, width, total] = ip.includes(":") ? [16, 16, 128] : [10, 8, 32];
  const bitsOf = (part: string): string =>
    part.replace(/(\w+)\W?/g, (_, group: string) =>
      parseInt(group, radix).toString(2).padStart(width, "0"),
    );
  const [left, right = ""] = ip.split("::").map(bitsOf);
  const bits = left + right.padStart(total - left.length, "0");
  const count = Number(length ?? total);
  return count > total ? null : `${total}:${bits.slice(0, count)}`;
}
