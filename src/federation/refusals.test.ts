import assert from "node:assert/strict";
import { test } from "node:test";
import {
  createDifference,
  createFence,
  createShared,
  createSite,
  type Fence,
} from "../proto/gen/federationpb.ts";
import { SynchronousState } from "../proto/gen/skeinpb.ts";
import type { WireError } from "../rpc/errors.ts";
import { METHODS, type RpcMethod } from "../rpc/methods.ts";
import type { Context } from "./context.ts";
import { Refusals } from "./refusals.ts";
import { EAST, entryOf, federation, putOf, TestSite } from "./testing/test-site.ts";

const FENCE = { ...createFence(), reason: "it lacks history" };
const AUTH_ENABLE = entryOf({ case: "authEnable", value: {} });

const methodOf = (wanted: string): RpcMethod => METHODS.find(({ name }) => name === wanted)!;

/** A member of `site` that reaches no other cluster. A watch, a lock and a put are in progress. */
function memberOf(site: TestSite) {
  const { state } = site;
  const context = site.context({ isStandby: () => !state.isPrimary, mayServe: () => true });
  const open = ["Watch", "Lock", "Put"].map((name) => ({ method: methodOf(name) }));
  const ended: string[] = [];
  const calls = {
    select: (matches: (call: unknown) => boolean) => [0, 1, 2].filter((id) => matches(open[id])),
    find: (id: number) => open[id],
    abort: (id: number, { message }: WireError) =>
      ended.push(`${open[id]!.method.name} ${message}`),
  };
  const authStore = { isEnabled: false };
  Object.assign(context.host, { dispatcher: { calls }, authStore });
  const links = { isPrimaryReplaced: false };
  const fencing = { fence: undefined as Fence | undefined, rival: undefined as string | undefined };
  const sources = { links, fencing, hasAsked: () => true, problem: () => "" };
  const refusals = new Refusals(context, sources as never);
  const admits = (name: string): boolean => refusals.admit(methodOf(name)) === null;
  return { refusals, links, fencing, authStore, ended, admits };
}

test("a fenced cluster takes the commands that end a fence, and no new member", () => {
  const { fencing, admits } = memberOf(federation().east);
  fencing.fence = FENCE;
  for (const name of ["Rejoin", "Promote", "MemberList", "MemberRemove"])
    assert.ok(admits(name), name);
  for (const name of ["Range", "Put", "MemberAdd", "MemberUpdate"]) assert.ok(!admits(name), name);
});

test("an unseeded standby takes no change of its members", () => {
  const { admits } = memberOf(new TestSite(EAST));
  for (const name of ["MemberAdd", "MemberUpdate", "MemberRemove"]) assert.ok(!admits(name), name);
});

test("a new fence ends streams and waiting locks, once", () => {
  const { refusals, fencing, ended } = memberOf(federation().east);
  refusals.update();
  assert.deepEqual(ended, []);
  fencing.fence = FENCE;
  refusals.update();
  refusals.update();
  assert.deepEqual(ended, ["Watch skein: it lacks history", "Lock skein: it lacks history"]);
});

test("a standby ends its streams when it enables authentication", () => {
  const { east, west } = federation();
  const primary = memberOf(east);
  primary.refusals.applying(AUTH_ENABLE);
  assert.deepEqual(primary.ended, [], "etcd keeps them");
  const { refusals, authStore, ended } = memberOf(west);
  refusals.applying(putOf("a"));
  authStore.isEnabled = true;
  refusals.applying(AUTH_ENABLE);
  assert.deepEqual(ended, []);
  authStore.isEnabled = false;
  refusals.applying(AUTH_ENABLE);
  assert.match(ended.join(), /^Watch skein: this standby has enabled authentication[^,]*$/u);
});

test("writes wait through an outage, but not for a reason that needs an operator", () => {
  const { west } = federation();
  const { refusals } = memberOf(west);
  refusals.tick();
  assert.equal(refusals.reported!.name, "NO_PRIMARY");
  assert.equal(refusals.writeError?.message, undefined);
  west.control({ case: "difference", value: { ...createDifference(), cause: "it differs" } });
  refusals.tick();
  assert.equal(refusals.reported!.name, "STANDBY_DIFFERS");
  assert.match(refusals.writeError!.message, /it differs/u);
});

test("a standby without a primary advises a plain fail-over only if nothing competes", () => {
  const { refusals, links, fencing } = memberOf(federation().west);
  assert.match(refusals.reported!.message, /If the primary is lost/u);
  fencing.rival = "north";
  assert.match(refusals.reported!.message, /This cluster and north have different histories/u);
  links.isPrimaryReplaced = true;
  assert.match(refusals.reported!.message, /has begun another federation.*stop that primary/u);
  Object.assign(fencing, { highestEpoch: 2 });
  assert.match(refusals.reported!.message, /Another cluster was made the primary/u);
});

const STANDBY = 2;

/** Each tick adds two writes, of which the synchronous standby acknowledges `acknowledged`. */
function reasonAfter(ticks: number, acknowledged: number): string | undefined {
  let nowMs = 0;
  const shared = {
    ...createShared(),
    state: SynchronousState.ACTIVE,
    waitsFor: STANDBY,
    mode: { standby: "west", dropAfterMs: 0 },
    sites: [{ ...createSite(), id: STANDBY, name: "west" }],
  };
  const queue = { first: { sequence: 1 }, size: 1 };
  const context = {
    state: { shared, queue },
    timeoutMs: 7000,
    now: () => nowMs,
    isStandby: () => false,
    mayServe: () => true,
  };
  const reports = new Map<number, { atMs: number }>();
  const sources: unknown = { links: { problemOf: () => "" }, duties: { reports }, fencing: {} };
  const refusals = new Refusals(
    context as unknown as Context,
    sources as ConstructorParameters<typeof Refusals>[1],
  );
  for (let tick = 0; tick < ticks; tick++) {
    nowMs += 100;
    shared.sequence += 2;
    queue.first.sequence += acknowledged;
    reports.set(STANDBY, { atMs: nowMs });
    refusals.tick();
  }
  return refusals.reported?.name;
}

test("a synchronous standby that falls behind is a reason once the writes time out", () => {
  assert.equal(reasonAfter(100, 1), undefined, "the oldest write has waited for 5 s");
  assert.equal(reasonAfter(200, 1), "NO_SYNCHRONOUS_STANDBY");
  assert.equal(reasonAfter(200, 2), undefined, "the standby keeps up");
});
