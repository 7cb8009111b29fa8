/** Random requests on a few paths, so that they often meet. Some of them are invalid. */
import { createHash } from "node:crypto";
import type { Prng } from "../../../src/base/prng.ts";
import { type AclEntry, OPEN, type Request } from "./wire.ts";

/** The id that an ACL gives to the login `USER:PASSWORD`. */
export function digestOf(login: string): string {
  return `${login.split(":")[0]}:${createHash("sha1").update(login).digest("base64")}`;
}

/** Logins that the random ACLs name. */
export const LOGINS = ["ann:a", "bob:b"] as const;
const PATHS = "a a a b b ab a/a a/a a/b b/a a/a/a a0000000001 a/a0000000000 a/0000000001 é中".split(
  " ",
);
const ODD_ENDINGS = [
  ...["/", "/a/", "//a", "/a//", "/.", "/..", "/a/../b", "/./a", "/...", "/.a", "/ ", "/none/."],
  ...["\0", "\x01", "\x1f", "\x7f", "\x9f", "\xa0", "\ud7ff", "\ue000"].map((each) => `/${each}`),
  ...["\uf8ff", "\uf900", "\uffef", "\ufff0", "😀"].map((each) => `/${each}`),
];
const ODD_PATHS = ["", "a", "a/b", "/", "/zookeeper", "/zookeeper/config", "/zookeeper/quota"];
const IDS = [
  ...["world:anyone", "world:anyone", "auth:", "ip:127.0.0.1", "ip:127.0.0.0/8", "ip:10.0.0.0/8"],
  ...LOGINS.map((login) => `digest:${digestOf(login)}`),
];
const ODD_IDS = [
  ...["world:ann", "world:", "auth:ann", "digest:ann", "digest:a:b:c", "digest:a:", "digest::b"],
  ...["ip:127.0.0.2/31", "ip:127.0.0.0/31", "ip:1.2.3.4/0", "ip:1.2.3.4/33", "ip:1.2.3", "ip:host"],
  ...["ip:256.0.0.1", "ip:::1", "ip:", "super:", "none:x", ":", "sasl:ann", "x509:CN=ann"],
];
/** No TTL ends during a test. */
const TTLS = [3_600_000n, 2n ** 40n - 1n];

/** Makes requests below the node `root`. `oddness` is the probability of an unusual field. */
export class RandomRequests {
  readonly #random: Prng;
  readonly #root: string;
  readonly #oddness: number;

  constructor(random: Prng, root: string, oddness: number) {
    this.#random = random;
    this.#root = root;
    this.#oddness = oddness;
  }

  /** Any request that can be pipelined. */
  any(): Request {
    const random = this.#random;
    if (random.chance(0.5)) return this.write();
    const path = this.#isOdd() ? random.pick(ODD_PATHS) : this.#path(0.15);
    if (random.chance(0.6)) {
      const op = random.pick([
        "exists",
        "getData",
        "getChildren",
        "getChildren2",
        "getACL",
      ] as const);
      return { op, path, watch: random.chance(0.5) };
    }
    return random.pick<() => Request>([
      () => ({ op: "addWatch", path, flags: random.below(2) }),
      () => ({ op: "checkWatches", path, flags: random.between(1, 5) }),
      () => ({ op: "removeWatches", path, flags: random.between(1, 5) }),
      // For the invalid empty path, ZooKeeper counts the root as its own child.
      () => ({
        op: random.pick(["getEphemerals", "getAllChildrenNumber"] as const),
        path: path || "/",
      }),
      () => ({ op: random.pick(["sync", "whoAmI"] as const), path: this.#usualPath(0) }),
      () => ({ op: "multiRead", parts: this.#some(3, () => this.#readPart()) }),
    ])();
  }

  /** A request that may change the tree. */
  write(): Request {
    const random = this.#random;
    if (random.chance(0.7)) return this.#change();
    if (random.chance(0.3))
      return { op: "setACL", path: this.#path(), acl: this.#acl(0.6), version: this.#version() };
    const part = (): Request =>
      random.chance(0.8)
        ? this.#change()
        : { op: "check", path: this.#path(0.3), version: this.#version() };
    return { op: "multi", parts: this.#some(4, part) };
  }

  /** The request with which a client registers its watches again, without its zxid. */
  setWatches(): Request {
    const op = this.#random.pick(["setWatches", "setWatches2"] as const);
    const list = () => [...new Set(this.#some(3, () => this.#usualPath(0.15)))];
    return { op, lists: Array.from({ length: op === "setWatches" ? 3 : 5 }, list) };
  }

  #readPart(): Request {
    const op = this.#random.pick(["getData", "getChildren"] as const);
    return { op, path: this.#path(0.2), watch: this.#random.chance(0.2) };
  }

  #change(): Request {
    const random = this.#random;
    const path = this.#path();
    const data = random.pick([null, "", "\0\xff", `v${random.below(99)}`]);
    if (random.chance(0.25)) return { op: "setData", path, data, version: this.#version() };
    if (random.chance(0.4)) return { op: "delete", path, version: this.#version() };
    const flags = this.#isOdd()
      ? random.pick([-1, 7])
      : random.pick([0, 0, 0, 0, 1, 1, 2, 3, 4, 5, 6]);
    const plain = random.pick(["create", "create2"] as const);
    const op = flags === 4 ? "createContainer" : flags > 4 ? "createTTL" : plain;
    // A negative TTL is left out, because the oracle does not answer all such requests.
    const ttl = random.pick(this.#isOdd() ? [0n, 2n ** 40n] : TTLS);
    const odd = random.pick([plain, "createContainer", "createTTL"] as const);
    return { op: this.#isOdd() ? odd : op, path, data, flags, ttl, acl: this.#acl(0.2) };
  }

  #acl(restricted: number): readonly AclEntry[] {
    const random = this.#random;
    if (!random.chance(restricted)) return OPEN;
    if (this.#isOdd()) return [];
    return Array.from({ length: random.between(1, 3) }, () => {
      const [scheme, ...id] = random
        .pick(random.chance(3 * this.#oddness) ? ODD_IDS : IDS)
        .split(":");
      const perms = random.pick(this.#isOdd() ? [0, -1, 32] : [31, random.below(32)]);
      return { perms, scheme, id: id.join(":") };
    });
  }

  #version(): number {
    return this.#isOdd() ? -2 : this.#random.pick([-1, -1, -1, -1, 0, 0, 1, 2]);
  }

  #path(ofRoot = 0): string {
    if (!this.#isOdd()) return this.#usualPath(ofRoot);
    if (this.#random.chance(0.1)) return this.#random.pick(["", "a", "a/b"]);
    return this.#root + this.#random.pick(ODD_ENDINGS);
  }

  #usualPath(ofRoot: number): string {
    return this.#random.chance(ofRoot) ? this.#root : `${this.#root}/${this.#random.pick(PATHS)}`;
  }

  #some<T>(countMax: number, make: () => T): T[] {
    return Array.from({ length: this.#random.between(0, countMax) }, make);
  }

  #isOdd(): boolean {
    return this.#random.chance(this.#oddness);
  }
}
