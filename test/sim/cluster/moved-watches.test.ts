// Which watch streams a member sends elsewhere, and what it tells their watchers first
// (docs/design/failover.md#redirects).
// The scenario in simulation/consumers combines these cases at random.
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  decodeAuthenticateResponse,
  decodeWatchResponse,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { REDIRECTS_KEY } from "../../../src/wire/grpc/redirect.ts";
import { field, message } from "../../compat/errors/proto-writer.ts";
import { GO_METADATA, OLD_GO_METADATA } from "../go-client.ts";
import type { Outcome } from "../sim-member.ts";
import { ClusterWorld, type Machine } from "./world.ts";

const CLIENTS = {
  "old Go": OLD_GO_METADATA,
  "new Go": GO_METADATA,
  Skein: new Map([[REDIRECTS_KEY, "1"]]),
};
const TOKEN_LIFE_MS = 20_000;
type Metadata = ReadonlyMap<string, string>;

/** One watch stream at a follower. Keys are put at revisions 2, 3 and so on. */
class Rig {
  readonly world = new ClusterWorld(3, 3, {
    config: { authToken: { kind: "simple", ttlMs: TOKEN_LIFE_MS } },
  });
  readonly follower: Machine;
  readonly #said: string[] = [];
  #callId = 0;

  constructor() {
    this.world.start();
    const leader = this.world.newLeader();
    this.follower = this.world.machines.find((each) => each !== leader)!;
  }

  open(metadata: Metadata): this {
    const onMessage = (bytes: Uint8Array): void => {
      const { header, created, events } = decodeWatchResponse(bytes, 0, bytes.length);
      if (!created && events.length === 0) this.#said.push(`told ${header!.revision}`);
    };
    const onEnd = (outcome: Outcome): void => {
      const isRevoked = !outcome.ok && outcome.text.endsWith("no longer permitted");
      this.#said.push(isRevoked ? "stays until its suspension ends" : "moves");
    };
    this.#callId = this.follower.member!.open("Watch/Watch", onMessage, onEnd, metadata);
    return this;
  }

  /** Creates a watcher of the key "k". */
  watch({ from = 0, notify = false } = {}): this {
    return this.send(field(1, message([1, "k"], [3, from], [4, notify])));
  }

  requestProgress(): this {
    return this.send(field(3, new Uint8Array(0)));
  }

  send(request: Uint8Array): this {
    this.follower.member!.send(this.#callId, request);
    this.world.clock.runFor(50);
    return this;
  }

  /** Puts each letter of `keys`. */
  put(keys: string): this {
    for (const key of keys) assert.ok(this.world.put(this.follower, key, "v").ok);
    return this;
  }

  compact(revision: number): this {
    this.call("Compact", field(1, revision));
    return this;
  }

  call(method: string, request: Uint8Array, metadata?: Metadata): Uint8Array {
    const outcomes: Outcome[] = [];
    this.follower.member!.call(method, request, (each) => outcomes.push(each), undefined, metadata);
    this.world.clock.runUntil(() => outcomes.length > 0, 5000);
    assert.ok(outcomes[0]?.ok, JSON.stringify(outcomes));
    return outcomes[0].message;
  }

  /** Cuts the follower off, and returns what the stream gets from then on. */
  cut(): string {
    const others = this.world.machines.filter((each) => each !== this.follower);
    this.world.clock.runFor(50);
    this.world.network.partition(
      [this.follower.name],
      others.map(({ name }) => name),
    );
    return this.wait();
  }

  wait(): string {
    this.#said.length = 0;
    this.world.clock.runFor(10_000);
    return this.#said.join(", ") || "stays";
  }
}

const NOTIFY = { notify: true };
/** The steps before the cut, and what the clients get in the order of `CLIENTS`. */
const CASES: Record<string, readonly [(rig: Rig) => Rig, readonly string[]]> = {
  "a plain watcher gets no notification": [
    (rig) => rig.watch().put("kxx"),
    ["moves", "moves", "moves"],
  ],
  "a watcher with progress_notify is told where to resume": [
    (rig) => rig.watch(NOTIFY).put("kxx").compact(4),
    ["told 4, moves", "told 4, moves", "told 4, moves"],
  ],
  "no notification names the revision of the last event": [
    (rig) => rig.watch(NOTIFY).put("xk"),
    ["moves", "moves", "moves"],
  ],
  "nor that of the last event of a catch-up": [
    (rig) => rig.put("kxk").watch({ from: 1, notify: true }),
    ["moves", "moves", "moves"],
  ],
  "a watcher of a future revision gets no notification": [
    (rig) => rig.watch({ from: 100, notify: true }).put("kx"),
    ["moves", "moves", "moves"],
  ],
  "a plain watcher that would be compacted holds its stream": [
    (rig) => rig.watch(NOTIFY).watch().put("kxx").compact(4),
    ["stays", "stays", "stays"],
  ],
  "it may resume at the compact revision": [
    (rig) => rig.watch().put("kxx").compact(3),
    ["moves", "moves", "moves"],
  ],
  "a catch-up counts up to its last event, and no further": [
    (rig) => rig.put("kxx").watch({ from: 1 }).compact(4),
    ["stays", "stays", "stays"],
  ],
  "a watcher that has got the compaction error holds nothing": [
    (rig) => rig.put("kxx").compact(4).watch({ from: 2 }),
    ["moves", "moves", "moves"],
  ],
  "a watcher from revision 0 must not get the change before its creation": [
    (rig) => rig.put("k").watch().put("x"),
    ["stays", "stays", "moves"],
  ],
  "a notification helps that watcher only if its client resumes after it": [
    (rig) => rig.put("k").watch(NOTIFY),
    ["stays", "told 2, moves", "moves"],
  ],
  "a change of another key before its creation does no harm": [
    (rig) => rig.put("kx").watch(),
    ["moves", "moves", "moves"],
  ],
  "a requested notification at the last event holds an old client": [
    (rig) => rig.watch().put("k").requestProgress(),
    ["stays", "moves", "moves"],
  ],
  "a requested notification takes a plain watcher past a compaction": [
    (rig) => rig.watch().put("kxx").compact(4).requestProgress(),
    ["moves", "moves", "moves"],
  ],
  "but not a watcher that was created after it": [
    (rig) => rig.watch().put("kxx").requestProgress().watch({ from: 3 }).compact(4),
    ["stays", "stays", "stays"],
  ],
};

for (const [name, [prepare, expected]] of Object.entries(CASES)) {
  test(name, () => {
    for (const [at, [client, metadata]] of Object.entries(CLIENTS).entries()) {
      assert.equal(prepare(new Rig().open(metadata)).cut(), expected[at], client);
    }
  });
}

test("a stream moves once its client has cancelled the watcher that held it", () => {
  const rig = new Rig().open(GO_METADATA).put("k").watch({ from: 3 }).watch();
  assert.equal(rig.cut(), "stays");
  assert.equal(rig.send(field(2, field(1, 1))).wait(), "moves");
});

/** What root does after ann has created her watcher, and what her stream then gets. */
const USER_CASES: readonly (readonly [string, Uint8Array, string])[] = [
  ["UserAdd", message([1, "bob"], [2, "secret"]), "moves"],
  ["UserRevokeRole", message([1, "ann"], [2, "root"]), "stays until its suspension ends"],
  ["UserChangePassword", message([1, "ann"], [2, "another"]), "stays"],
  ["UserDelete", field(1, "ann"), "stays"],
];

function addRootUser(rig: Rig, name: string): void {
  rig.call("Auth/UserAdd", message([1, name], [2, "secret"]));
  rig.call("Auth/UserGrantRole", message([1, name], [2, "root"]));
}

function logIn(rig: Rig, name: string): Metadata {
  const reply = rig.call("Auth/Authenticate", message([1, name], [2, "secret"]));
  const { token } = decodeAuthenticateResponse(reply, 0, reply.length);
  return new Map([...GO_METADATA, ["token", token]]);
}

for (const [method, request, expected] of USER_CASES) {
  test(`after ${method}, a user's stream ${expected}`, () => {
    const rig = new Rig();
    for (const name of ["root", "ann"]) addRootUser(rig, name);
    rig.call("Auth/AuthEnable", new Uint8Array(0));
    rig.open(logIn(rig, "ann")).watch();
    rig.call(`Auth/${method}`, request, logIn(rig, "root"));
    assert.equal(rig.cut(), expected);
  });
}

for (const [client, expected] of [
  ["new Go", "stays"],
  ["Skein", "moves"],
] as const) {
  test(`with an expired token, the stream of the ${client} client ${expected}`, () => {
    const rig = new Rig();
    addRootUser(rig, "root");
    rig.call("Auth/AuthEnable", new Uint8Array(0));
    rig.open(new Map([...logIn(rig, "root"), ...CLIENTS[client]])).watch();
    rig.world.clock.runFor(TOKEN_LIFE_MS + 2000);
    assert.equal(rig.cut(), expected);
  });
}

test("a stream from before authentication was enabled stays", () => {
  const rig = new Rig().open(GO_METADATA).watch();
  addRootUser(rig, "root");
  rig.call("Auth/AuthEnable", new Uint8Array(0));
  assert.equal(rig.cut(), "stays");
});
