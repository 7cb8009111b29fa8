/** Small federations for tests that go step by step. */
import assert from "node:assert/strict";
import * as etcd from "../../../src/proto/gen/etcdserverpb.ts";
import type { MemberConfig } from "../../../src/replica/config.ts";
import { Calls, decoded } from "./calls.ts";
import { FederationWorld, type Host, serves } from "./world.ts";

interface Setup {
  readonly size?: number;
  readonly config?: Partial<MemberConfig>;
  readonly standbyConfig?: Partial<MemberConfig>;
  /** Runs when the primary serves, and before the standby starts. */
  readonly prepare?: (calls: Calls, host: Host, world: FederationWorld) => void;
}

/** A primary `east` with one key, a seeded standby `west`, and a witness that is not used yet. */
export function started({ size = 1, config = {}, standbyConfig = {}, prepare }: Setup = {}) {
  const world = new FederationWorld(1);
  world.tuning = () => ({ walSegmentBytes: 16 * 1024 });
  const calls = new Calls(world);
  const east = world.add("east", size, undefined, config);
  const west = world.add("west", size, east, { ...config, ...standbyConfig });
  const witness = world.add("witness", 1);
  const e = east.hosts.at(-1)!;
  const w = west.hosts.at(-1)!;
  world.start([...east.hosts, ...witness.hosts]);
  calls.put(e, "seeded", "1");
  prepare?.(calls, e, world);
  world.start(west.hosts);
  world.until("a standby", () => serves(west, "STANDBY") && serves(east, "PRIMARY"));
  return { world, calls, east, west, witness, e, w };
}

/** Adds the users `root` and `app`, which may use the key `mine`. Passwords equal names. */
export function enableAuth(calls: Calls, host: Host): void {
  const call = (method: string, request: Uint8Array) =>
    assert.ok(calls.call(host, `Auth/${method}`, request).ok);
  for (const name of ["root", "app"]) {
    call(
      "UserAdd",
      etcd.encodeAuthUserAddRequestToBytes({
        ...etcd.createAuthUserAddRequest(),
        name,
        password: name,
      }),
    );
    call("RoleAdd", etcd.encodeAuthRoleAddRequestToBytes({ name }));
    call("UserGrantRole", etcd.encodeAuthUserGrantRoleRequestToBytes({ user: name, role: name }));
  }
  const perm = { permType: 2, key: Buffer.from("mine"), rangeEnd: new Uint8Array(0) };
  call(
    "RoleGrantPermission",
    etcd.encodeAuthRoleGrantPermissionRequestToBytes({ name: "app", perm }),
  );
  call("AuthEnable", new Uint8Array(0));
}

/** Makes later calls in the name of this user. */
export function logIn(calls: Calls, host: Host, name: string): void {
  const request = etcd.encodeAuthenticateRequestToBytes({ name, password: name });
  calls.token = decoded(
    calls.call(host, "Auth/Authenticate", request),
    etcd.decodeAuthenticateResponse,
  ).token;
}
