/** A simulated cluster with authentication enabled, and callers that carry a token. */
import assert from "node:assert/strict";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import type { MemberConfig } from "../../../src/replica/config.ts";
import { isClientStreaming, METHODS } from "../../../src/rpc/methods.ts";
import type { CallId } from "../../../src/rpc/rpc.ts";
import { ClusterWorld, type Machine, putBytes } from "../cluster/world.ts";
import { shardedWorld } from "../shards/world.ts";

export const DENIED = "etcdserver: permission denied";
export const INVALID = "etcdserver: invalid auth token";
export const NO_USER = "etcdserver: user name is empty";
export const EMPTY: Uint8Array = new Uint8Array(0);

/** A call and what it has received. `status` is "open", "ok", or the text of its error. */
export interface Exchange {
  id: CallId;
  status: string;
  readonly messages: Uint8Array[];
}

/** A key range from text. */
export function range(key: string, rangeEnd = ""): { key: Uint8Array; rangeEnd: Uint8Array } {
  return { key: Buffer.from(key), rangeEnd: Buffer.from(rangeEnd) };
}

/** An encoded RangeRequest. */
export function rangeBytes(key: string, rangeEnd = "", serializable = false): Uint8Array {
  return pb.encodeRangeRequestToBytes({
    ...pb.createRangeRequest(),
    ...range(key, rangeEnd),
    serializable,
  });
}

/** An encoded request for a watch from the first revision, with previous values. */
export function watchBytes(key: string, rangeEnd = ""): Uint8Array {
  const value = {
    ...pb.createWatchCreateRequest(),
    ...range(key, rangeEnd),
    startRevision: 1,
    prevKv: true,
  };
  return pb.encodeWatchRequestToBytes({ requestUnion: { case: "createRequest", value } });
}

/** All bytes that a call has received, as text. */
export function received({ messages }: Exchange): string {
  return Buffer.concat(messages).toString("latin1");
}

/** Makes calls to one machine, with a token or without. */
export class User {
  readonly #world: AuthWorld;
  readonly #machine: Machine;
  readonly token: string | null;

  constructor(world: AuthWorld, machine: Machine, token: string | null) {
    this.#world = world;
    this.#machine = machine;
    this.token = token;
  }

  at(machine: Machine): User {
    return new User(this.#world, machine, this.token);
  }

  /** Starts a call of the first method with this name or path. No time passes. */
  start(name: string, request = EMPTY): Exchange {
    const method = METHODS.find((each) => each.name === name || each.path === name)!;
    const member = this.#machine.member!;
    const metadata = new Map(this.token === null ? [] : [["token", this.token]]);
    const call: Exchange = { id: 0, status: "open", messages: [] };
    const onMessage = (message: Uint8Array): void => void call.messages.push(message);
    const done: Parameters<typeof member.call>[2] = (outcome) => {
      if (outcome.ok) onMessage(outcome.message);
      call.status = outcome.ok || outcome.code === 0 ? "ok" : outcome.text;
    };
    if (isClientStreaming(method)) {
      call.id = member.open(method.path, onMessage, done, metadata);
      member.send(call.id, request);
    } else call.id = member.call(method.path, request, done, onMessage, metadata);
    return call;
  }

  /** Makes a call and returns its status. */
  call(name: string, request = EMPTY): string {
    return this.#world.settle(this.start(name, request));
  }

  /** Makes a call that has to succeed, and returns its response. */
  must(name: string, request = EMPTY): Uint8Array {
    const call = this.start(name, request);
    assert.equal(this.#world.settle(call), "ok", name);
    return call.messages[0]!;
  }

  put(key: string, lease = 0n, value = `<${key}>`): string {
    const leaseField = pb.encodePutRequestToBytes({ ...pb.createPutRequest(), lease });
    return this.call("Put", Buffer.concat([putBytes(key, value), leaseField]));
  }
}

/** Each user has the password "pw" and a role of its own name. */
export class AuthWorld extends ClusterWorld {
  readonly first: Machine;
  readonly follower: Machine;
  readonly nobody: User;
  root: User;

  constructor(seed: number, size: number, config: Partial<MemberConfig> = {}) {
    super(seed, size, { config });
    if (config.shards)
      this.tuning = shardedWorld(seed, { members: 0, config: { shards: config.shards } }).tuning;
    this.start();
    this.first = this.newLeader();
    this.follower = this.machines.find((each) => each !== this.first) ?? this.first;
    this.root = this.nobody = new User(this, this.first, null);
    this.addUser("root");
    this.root.must("AuthEnable");
    this.root = this.login("root");
  }

  addUser(name: string): void {
    const user = { ...pb.createAuthUserAddRequest(), name, password: "pw" };
    this.root.must("UserAdd", pb.encodeAuthUserAddRequestToBytes(user));
    this.root.must("RoleAdd", pb.encodeAuthRoleAddRequestToBytes({ name }));
    this.root.must(
      "UserGrantRole",
      pb.encodeAuthUserGrantRoleRequestToBytes({ user: name, role: name }),
    );
  }

  /** `permType`: 0 to read, 1 to write, 2 for both. */
  grant(name: string, permType: number, key: string, rangeEnd: string): void {
    const perm = { permType, ...range(key, rangeEnd) };
    this.root.must(
      "RoleGrantPermission",
      pb.encodeAuthRoleGrantPermissionRequestToBytes({ name, perm }),
    );
  }

  /** Adds a user that may read and write the keys that begin with "a", and logs it in. */
  newUser(name: string): User {
    this.addUser(name);
    this.grant(name, 2, "a", "b");
    return this.login(name);
  }

  login(name: string): User {
    const request = pb.encodeAuthenticateRequestToBytes({ name, password: "pw" });
    const response = this.nobody.must("Authenticate", request);
    const { token } = pb.decodeAuthenticateResponse(response, 0, response.length);
    return new User(this, this.first, token);
  }

  /** Runs until the call ends, for at most ten seconds, and returns its status. */
  settle(call: Exchange): string {
    this.clock.runUntil(() => call.status !== "open", 10_000);
    return call.status;
  }
}
