/**
 * A user with random, changing permissions makes random requests. Every value names its key, as
 * `<KEY>`, and responses are searched as raw bytes. A response may name only keys that the user
 * can read, and a request may change only keys that the user can write.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { encodeCampaignRequestToBytes } from "../../../src/proto/gen/v3electionpb.ts";
import { isLongTxn } from "../../../src/state/kv/txn/long-txn.ts";
import {
  AuthWorld,
  EMPTY,
  type Exchange,
  range,
  rangeBytes,
  received,
  watchBytes,
} from "./world.ts";

const SEEDS = 8;
const STEPS = 250;
const NAMES = ["key-a", "key-b", "key-c"];
const LEASES = [1n, 2n, 3n];
/** These are also the keys of the locks and elections with those names and leases. */
const KEYS = NAMES.flatMap((name) => LEASES.map((lease) => `${name}/${lease}`));
const BOUNDS = [...NAMES, ...NAMES, ...KEYS, "\0"];
/** Unknown fields, which make a transaction long enough to be handled in steps. */
const PADDING = Buffer.from("7a020000".repeat(2100), "hex");

interface Grant {
  readonly type: number;
  readonly keys: readonly [key: string, end: string];
}

function allows(grants: readonly Grant[], right: 0 | 1, key: string): boolean {
  return grants.some(({ type, keys: [start, end] }) => {
    const isInside = end === "" ? key === start : key >= start && (end === "\0" || key < end);
    return isInside && (type === right || type === 2);
  });
}

/** A length-delimited field. */
function field(number: number, key: Uint8Array): Uint8Array {
  return pb.encodePutRequestToBytes({ ...pb.createPutRequest(), key }).with(0, number * 8 + 2);
}

class Requests {
  readonly #prng: Prng;

  constructor(prng: Prng) {
    this.#prng = prng;
  }

  pick<T>(list: readonly T[]): T {
    return list[this.#prng.below(list.length)]!;
  }

  keys(): [string, string] {
    return this.#prng.chance(0.4) ? [this.pick(KEYS), ""] : [this.pick(BOUNDS), this.pick(BOUNDS)];
  }

  /** By method name, which may be followed by a space and a label. */
  readonly all: Record<string, () => Uint8Array> = {
    Range: () => this.#repeat(() => rangeBytes(...this.keys(), this.#prng.chance(0.5))),
    RangeStream: () => rangeBytes(...this.keys()),
    Put: () => this.#repeat(() => this.#put()),
    DeleteRange: () => this.#repeat(() => this.#delete()),
    Txn: () => this.#txn(2),
    "Txn long": () => {
      const bytes = Buffer.concat([this.#txn(2), PADDING]);
      assert.ok(isLongTxn(bytes, 0, bytes.length));
      return bytes;
    },
    Watch: () => this.#repeat(() => watchBytes(...this.keys())),
    LeaseTimeToLive: () =>
      pb.encodeLeaseTimeToLiveRequestToBytes({ id: this.pick(LEASES), keys: true }),
    LeaseRevoke: () => pb.encodeLeaseRevokeRequestToBytes({ id: this.pick(LEASES) }),
    Leader: () => rangeBytes(this.pick(NAMES)),
    Observe: () => rangeBytes(this.pick(NAMES)),
    Lock: () => this.#campaign(),
    Campaign: () => this.#campaign(),
    Unlock: () => rangeBytes(this.pick(KEYS)),
  };

  /** Sometimes joins two encodings: fields then occur twice, and oneofs are merged or replaced. */
  #repeat(make: () => Uint8Array): Uint8Array {
    return this.#prng.chance(0.25) ? Buffer.concat([make(), make()]) : make();
  }

  #put(): Uint8Array {
    const key = this.pick(KEYS);
    return pb.encodePutRequestToBytes({
      ...pb.createPutRequest(),
      key: Buffer.from(key),
      value: Buffer.from(`<${key}>`),
      lease: this.pick([0n, 0n, ...LEASES]),
      prevKv: this.#prng.chance(0.6),
    });
  }

  #delete(): Uint8Array {
    return pb.encodeDeleteRangeRequestToBytes({
      ...range(...this.keys()),
      prevKv: this.#prng.chance(0.6),
    });
  }

  #campaign(): Uint8Array {
    const name = Buffer.from(this.pick(NAMES));
    return encodeCampaignRequestToBytes({ name, lease: this.pick(LEASES), value: EMPTY });
  }

  #txn(depth: number): Uint8Array {
    const op = (): Uint8Array => {
      const kind = this.#prng.below(depth > 0 ? 5 : 3);
      if (kind === 0) return field(1, rangeBytes(...this.keys()));
      if (kind === 1) return field(2, this.#put());
      return kind === 2 ? field(3, this.#delete()) : field(4, this.#txn(depth - 1));
    };
    if (this.#prng.chance(0.6)) return field(2, this.#repeat(op));
    const compare = pb.encodeCompareToBytes({ ...pb.createCompare(), ...range(...this.keys()) });
    return Buffer.concat([field(1, compare), field(3, this.#repeat(op))]);
  }
}

function keysIn(call: Exchange): string[] {
  return (received(call) + call.status).match(/key-[a-c]\/\d/gu) ?? [];
}

/** Adds a random permission to the user's role, or revokes the oldest one. */
function changeGrants(world: AuthWorld, requests: Requests, grants: Grant[]): void {
  if (grants.length > 3) {
    const request = { role: "ann", ...range(...grants.shift()!.keys) };
    world.root.must(
      "RoleRevokePermission",
      pb.encodeAuthRoleRevokePermissionRequestToBytes(request),
    );
  }
  const keys = requests.keys();
  const isInverted = keys[1] > "\0" && keys[1] <= keys[0];
  if (isInverted || grants.some((each) => each.keys[0] === keys[0])) return;
  const type = requests.pick([0, 1, 2]);
  world.grant("ann", type, ...keys);
  grants.push({ type, keys });
}

/** Adds to `effective` the kinds of request that have read or changed a key. */
function play(seed: number, effective: Set<string>): void {
  const world = new AuthWorld(seed, seed % 4 === 0 ? 3 : 1);
  const requests = new Requests(new Prng(seed));
  const grants: Grant[] = [];
  world.addUser("ann");
  const ann = world.login("ann").at(world.follower);
  const changes = world.root.start("Watch", watchBytes("\0", "\0"));
  for (let step = 0; step < STEPS; step += 1) {
    if (step % 5 === 0) changeGrants(world, requests, grants);
    const id = requests.pick(LEASES);
    world.root.call("LeaseGrant", pb.encodeLeaseGrantRequestToBytes({ id, ttl: 9999 }));
    assert.equal(world.root.put(requests.pick(KEYS), id), "ok");
    world.clock.runFor(120);
    changes.messages.length = 0;
    const [kind, make] = requests.pick(Object.entries(requests.all));
    const call = ann.start(kind.split(" ")[0]!, make());
    world.clock.runFor(50);
    world.follower.member!.cancel(call.id);
    world.clock.runFor(50);
    const where = `seed ${seed}, step ${step}: ${kind} with ${JSON.stringify(grants)}`;
    for (const key of keysIn(call)) assert.ok(allows(grants, 0, key), `${where} read ${key}`);
    for (const key of keysIn(changes)) assert.ok(allows(grants, 1, key), `${where} wrote ${key}`);
    if (keysIn(call).length + keysIn(changes).length > 0) effective.add(kind);
  }
}

test("no key is read or changed without a permission", () => {
  const effective = new Set<string>();
  for (let seed = 1; seed <= SEEDS; seed += 1) play(seed, effective);
  // A server that refuses everything must not pass.
  assert.deepEqual(effective, new Set(Object.keys(new Requests(new Prng(0)).all)));
});
