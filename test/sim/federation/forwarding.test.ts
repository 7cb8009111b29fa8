import assert from "node:assert/strict";
import { test } from "node:test";
import { Transport } from "../../../src/consensus/transport/transport.ts";
import * as fed from "../../../src/proto/gen/federationpb.ts";
import { METHODS } from "../../../src/rpc/methods.ts";
import { Message, MessageType } from "../../../src/raft/message.ts";
import { EntryType, NO_DATA } from "../../../src/raft/types.ts";
import { DEFAULT_FEDERATION } from "../../../src/replica/config.ts";
import type { Change } from "../../../src/federation/state.ts";
import { field, message } from "../../compat/errors/proto-writer.ts";
import type { Outcome } from "../sim-member.ts";
import { type Calls, decoded, errorOf, modeRequest, putRequest } from "./calls.ts";
import { enableAuth, logIn, started } from "./setup.ts";
import { type Host, serves, stateOf } from "./world.ts";

const credentials = { ...DEFAULT_FEDERATION.credentials, user: "root", readPassword: () => "root" };
const config = { federation: { ...DEFAULT_FEDERATION, credentials } };
const GRANT = ["Lease/LeaseGrant", message([1, 60n])] as const;
const COMPACT = ["Compact", message([1, 2n])] as const;
const ALARM = ["Maintenance/Alarm", message([1, 1n], [2, 7n], [3, 1n])] as const;

/** Begins calls. The list gets their outcomes. */
function begin(calls: Calls, host: Host, all: readonly (readonly [string, Uint8Array])[]) {
  const outcomes: Outcome[] = [];
  const metadata = new Map(calls.token === undefined ? [] : [["token", calls.token]]);
  for (const [method, request] of all)
    host.member!.call(method, request, (outcome) => outcomes.push(outcome), undefined, metadata);
  return outcomes;
}

test("a user whom the primary has deleted gets nothing done at a standby that lags", () => {
  for (const switchesOver of [false, true]) {
    const { world, calls, east, west, e, w } = started({ config, prepare: enableAuth });
    logIn(calls, w, "root");
    assert.ok(calls.call(w, "Auth/UserGrantRole", message([1, "app"], [2, "root"])).ok);
    logIn(calls, w, "app");
    const appToken = calls.token;
    assert.ok(calls.call(w, ...GRANT).ok);
    logIn(calls, e, "root");
    world.clock.runFor(1500);
    world.kill(east.hosts, "kill");
    world.cut(west.hosts);
    world.clock.runFor(100);
    world.start(east.hosts);
    logIn(calls, e, "root");
    assert.ok(calls.call(e, "Auth/UserDelete", field(1, "app")).ok);
    if (switchesOver) {
      const change = { case: "end", value: { successor: stateOf(w)!.stored!.id } } as const;
      e.member!.replica.group.propose(control(change));
    }
    calls.token = appToken;
    const outcomes = begin(calls, w, [GRANT, COMPACT, ALARM]);
    world.network.heal();
    world.until("the answers", () => outcomes.length === 3);
    for (const outcome of outcomes)
      assert.match(errorOf(outcome), /revision of auth store is old/u);
    assert.equal(stateOf(w)!.isPrimary, switchesOver);
    const { lessor, store } = (switchesOver ? w : e).member!.replica;
    assert.equal(lessor.size, 1);
    assert.equal(store.compactRevision, -1);
    logIn(calls, w, "root");
    world.until("the deletion", () => w.member!.replica.authStore.account("app") === null);
    for (const call of [GRANT, COMPACT, ALARM])
      decoded(calls.call(w, call[0], call[1]), () => null);
  }
});

test("a password that the primary has replaced gets no write done at a standby that lags", () => {
  const { world, calls, east, west, e, w } = started({ config, prepare: enableAuth });
  logIn(calls, w, "root");
  const { id } = calls.grant(w, 600);
  calls.put(w, "held", "1", id);
  assert.ok(calls.call(w, "Auth/UserGrantRole", message([1, "app"], [2, "root"])).ok);
  logIn(calls, w, "app");
  const oldToken = calls.token;
  world.kill(east.hosts, "kill");
  world.cut(west.hosts);
  world.clock.runFor(100);
  world.start(east.hosts);
  logIn(calls, e, "root");
  assert.ok(calls.call(e, "Auth/UserChangePassword", message([1, "app"], [2, "new"])).ok);
  const { authStore, lessor } = e.member!.replica;
  const { revision } = authStore;
  const ofAuth = METHODS.filter(
    ({ service, name }) => service === "etcdserverpb.Auth" && !/^Auth(?:ent|Status)/u.test(name),
  );
  const all = [
    ...ofAuth.map(({ name }) => {
      const request =
        name === "RoleGrantPermission" ? field(1, "app") : message([1, "app"], [2, "root"]);
      return [`Auth/${name}`, request] as const;
    }),
    ["Lease/LeaseRevoke", message([1, id])] as const,
    ["skeinpb.Settings/FeatureEnable", field(1, "delete-denial")] as const,
  ];
  calls.token = oldToken;
  // Each call is in the standby's queue before that standby learns of the change.
  const outcomes = all.map((call) => begin(calls, w, [call]));
  world.clock.runFor(500);
  world.network.heal();
  world.until("the answers", () => outcomes.flat().length === all.length);
  for (const [at, [outcome]] of outcomes.entries())
    assert.match(errorOf(outcome!), /auth store is old|invalid auth token/u, all[at]![0]);
  assert.equal(authStore.revision, revision);
  assert.ok(lessor.has(id));
});

test("an administrator's changes of roles at a standby may overlap", () => {
  const { world, calls, w } = started({ config, prepare: enableAuth });
  logIn(calls, w, "root");
  const outcomes: Outcome[][] = [];
  for (let ms = 0; ms < 20; ms += 1) {
    outcomes.push(begin(calls, w, [["Auth/RoleAdd", field(1, `role${ms}`)]]));
    world.clock.runFor(0.5);
  }
  world.until("the answers", () => outcomes.flat().length === outcomes.length);
  for (const outcome of outcomes.flat()) decoded(outcome, () => null);
});

for (const change of ["UserDelete", "UserChangePassword", "AuthEnable"]) {
  test(`a standby that has missed ${change} passes no command on under its own login`, () => {
    const { world, calls, east, west, e, w } = started({ config, prepare: enableAuth });
    logIn(calls, w, "root");
    assert.ok(calls.call(w, "Auth/UserGrantRole", message([1, "app"], [2, "root"])).ok);
    if (change === "AuthEnable") assert.ok(calls.call(w, "Auth/AuthDisable", NO_DATA).ok);
    else logIn(calls, w, "app");
    const oldToken = calls.token;
    if (change !== "AuthEnable") logIn(calls, e, "root");
    world.clock.runFor(1500);
    world.cut(west.hosts);
    assert.ok(calls.call(e, `Auth/${change}`, message([1, "app"], [2, "new"])).ok);
    calls.token = oldToken;
    const outcomes = begin(calls, w, [
      ["skeinpb.Federation/Switchover", NO_DATA],
      ["skeinpb.Federation/Configure", modeRequest("west")],
      ["skeinpb.Federation/Remove", field(1, "west")],
    ]);
    world.clock.runFor(100);
    world.network.heal();
    world.until("the answers", () => outcomes.length === 3);
    for (const outcome of outcomes)
      assert.match(errorOf(outcome), /latest change of users.*run the command at east/u);
    world.clock.runFor(2000);
    assert.ok(serves(east, "PRIMARY", 1));
    logIn(calls, w, "root");
    assert.ok(calls.switchover(w).ok);
  });
}

test("a standby that has missed AuthEnable forwards no anonymous compaction", () => {
  const { world, calls, west, e, w } = started({ config });
  world.cut(west.hosts);
  enableAuth(calls, e);
  const outcomes = begin(calls, w, [GRANT, COMPACT, ALARM]);
  world.network.heal();
  world.until("the answers", () => outcomes.length === 3);
  for (const outcome of outcomes) assert.match(errorOf(outcome), /user name is empty/u);
});

test("a primary with a full disk refuses forwarded writes, but not deletes", (t) => {
  const { world, calls, e, w } = started();
  const isShort = t.mock.getter(e.member!.replica.storage.quota.disk, "isShort", () => true);
  const put = putRequest("a", "1");
  const outcomes = begin(calls, w, [
    ["Put", put],
    ["DeleteRange", field(1, "seeded")],
    ["Txn", field(2, field(2, put))],
    GRANT,
  ]);
  world.until("the answers", () => outcomes.length === 4);
  const errors = outcomes.filter(({ ok }) => !ok).map(errorOf);
  assert.equal(errors.length, 3);
  for (const error of errors) assert.match(error, /the primary's disk is almost full/u);
  assert.equal(calls.get(e, "a"), undefined);
  assert.equal(calls.get(e, "seeded"), undefined);
  isShort.mock.restore();
  calls.put(w, "a", "1");
});

function entry(...fields: (readonly [number, Uint8Array])[]): Uint8Array {
  return Buffer.concat(
    [...fields, [100, field(1, 1n)] as const].map(([n, data]) => field(n, data)),
  );
}

function control(change: Change): Uint8Array {
  return entry([2045, fed.encodeControlToBytes({ epoch: 1, change })]);
}

test("a malformed federation entry from a peer stops no member", (t) => {
  const receive = t.mock.method(Transport.prototype, "receive");
  const { world, calls, east, west, e, w } = started({ size: 3 });
  const truncated = Uint8Array.of(0x0a, 5, 1);
  const put = putRequest("k", "v");
  const { cursor, shared } = stateOf(w)!.stored!;
  const next = { ...fed.createEpoch(), number: 2, previousNumber: 1, lossless: true };
  const mirrored = [{ type: EntryType.normal, index: 1e6, term: 1, data: entry([4, truncated]) }];
  const dropped = [
    entry([2045, truncated]),
    entry([2045, NO_DATA]),
    entry([2045, truncated], [4, put]),
    entry([1012, NO_DATA], [4, put]),
    control({ case: "forwarded", value: { requests: [entry([4, truncated])] } }),
    control({ case: "forwarded", value: { requests: [entry([2046, NO_DATA])] } }),
    control({
      case: "mirror",
      value: { after: cursor, position: cursor, entries: mirrored, revision: 0 },
    }),
    control({ case: "seed", value: { id: 0, chunks: 0, position: cursor } }),
    control({ case: "begin", value: { ...next, ttlMinSeconds: -1 } }),
    control({
      case: "configure",
      value: {
        change: { case: "witness", value: { endpoints: ["http://a:1"], ttlSeconds: 0 } },
        force: false,
      },
    }),
  ];
  const { id: previousId, primary: previousPrimary } = shared!.epochs[0]!;
  const point = { previousId, previousPrimary, sequence: shared!.sequence, digest: shared!.digest };
  const ignored = [
    control({ case: "begin", value: { ...next, ...point } }),
    control({
      case: "begin",
      value: { ...next, number: 2 ** 40, primary: stateOf(w)!.stored!.id, lossless: false },
    }),
  ];
  for (const { hosts } of [east, west]) {
    const { group } = hosts.find(({ member }) => member!.replica.group.isLeader)!.member!.replica;
    const call = receive.mock.calls.findLast(({ arguments: [{ to }] }) => to === group.id)!;
    for (const [at, data] of [...dropped, ...ignored].entries()) {
      const proposal = new Message(MessageType.prop, group.id);
      proposal.from = hosts.find(
        ({ member }) => !member!.replica.group.isLeader,
      )!.member!.replica.group.id;
      proposal.entries = [{ type: EntryType.normal, data, term: 0, index: 0 }];
      (call.this as Transport).receive(proposal);
      assert.equal(proposal.entries.length, at < dropped.length ? 0 : 1, `entry ${at}`);
      world.clock.runFor(50);
    }
  }
  assert.ok(serves(east, "PRIMARY", 1) && serves(west, "STANDBY", 1), world.describe());
  assert.equal(calls.put(w, "a", "1"), 3);
  assert.equal(calls.get(e, "k"), undefined);
});

test("a frozen leader fails no write at the other members of its cluster, and doubles none", () => {
  const { world, calls, east, west, witness, e } = started({ size: 3 });
  calls.useWitness(east, witness);
  calls.useSynchronous(east, west);
  for (const { name, hosts } of [east, west]) {
    const before = calls.put(e, "before", name);
    const leader = hosts.find(({ member }) => member!.replica.group.isLeader)!;
    const healthy = hosts.filter((host) => host !== leader);
    const outcomes: Outcome[][] = [];
    for (let ms = 0; ms < 20; ms += 1) {
      // By then, some writes are committed and wait for the standby.
      if (ms === 10) world.stall([leader]);
      for (const host of healthy) outcomes.push(begin(calls, host, [["Put", putRequest("k", "")]]));
      world.clock.runFor(1);
    }
    world.until("the answers", () => outcomes.flat().length === outcomes.length);
    assert.deepEqual(
      outcomes.flat().filter(({ ok }) => !ok),
      [],
      name,
    );
    world.resume([leader]);
    world.clock.runFor(2000);
    assert.equal(calls.put(e, "after", name), before + outcomes.length + 1, name);
  }
});
