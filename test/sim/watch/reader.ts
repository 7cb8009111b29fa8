import assert from "node:assert/strict";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import type { Fields } from "./stream-sink.ts";
import type { WatchWorld } from "./world.ts";

/** A user whose permission to read all keys is revoked and granted again. */
export class Reader {
  /** The metadata of its calls. */
  readonly fields: Fields;
  revocations = 0;
  readonly #world: WatchWorld;
  readonly #name: string;
  /** The last revision that it may learn of. */
  #revisionMax = Infinity;

  /** Enables authentication with these users, and lets the world's own calls use root. */
  static enableAuth(world: WatchWorld, names: readonly string[]): Reader[] {
    world.call("Auth/RoleAdd", pb.encodeAuthRoleAddRequestToBytes({ name: "root" }));
    for (const name of ["root", ...names]) {
      const user = { ...pb.createAuthUserAddRequest(), name, password: "pw" };
      world.call("Auth/UserAdd", pb.encodeAuthUserAddRequestToBytes(user));
      grant(world, name);
    }
    world.call("Auth/AuthEnable", new Uint8Array(0));
    world.fields = logIn(world, "root");
    return names.map((name) => new Reader(world, name));
  }

  constructor(world: WatchWorld, name: string) {
    this.#world = world;
    this.#name = name;
    this.fields = logIn(world, name);
  }

  get isPermitted(): boolean {
    return this.#revisionMax === Infinity;
  }

  /** Revokes the permission, or grants it again. */
  toggle(): void {
    if (this.isPermitted) {
      const request = pb.encodeAuthUserRevokeRoleRequestToBytes({ name: this.#name, role: "root" });
      this.#world.call("Auth/UserRevokeRole", request);
      this.#revisionMax = this.#world.revision;
      this.revocations += 1;
    } else {
      grant(this.#world, this.#name);
      this.#revisionMax = Infinity;
    }
  }

  /** Fails if the response has an event or reports progress from after the current revocation. */
  assertMayKnow({ header, events, canceled }: pb.WatchResponse): void {
    if (canceled) return;
    const revision = events.at(-1)?.kv!.modRevision ?? header!.revision;
    assert.ok(revision <= this.#revisionMax, `${this.#name} has learnt of revision ${revision}`);
  }
}

function grant(world: WatchWorld, user: string): void {
  world.call(
    "Auth/UserGrantRole",
    pb.encodeAuthUserGrantRoleRequestToBytes({ user, role: "root" }),
  );
}

function logIn(world: WatchWorld, name: string): Fields {
  const request = pb.encodeAuthenticateRequestToBytes({ name, password: "pw" });
  const response = world.call("Auth/Authenticate", request);
  return { token: pb.decodeAuthenticateResponse(response, 0, response.length).token };
}
