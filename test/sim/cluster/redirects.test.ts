// A member that cannot serve sends its clients elsewhere (docs/design/failover.md#redirects). Each
// test is one trap.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Code } from "../../../src/rpc/rpc.ts";
import { isRedirect, REDIRECTS_KEY } from "../../../src/wire/grpc/redirect.ts";
import { field, message } from "../../compat/errors/proto-writer.ts";
import { ATTEMPTS_MAX, GO_METADATA, isRepeated } from "../go-client.ts";
import type { Outcome } from "../sim-member.ts";
import { ClusterWorld, type Machine, putBytes } from "./world.ts";

const EMPTY = new Uint8Array(0);
const GET = field(1, "k");
const PUT = putBytes("k", "v");
const WATCH = field(1, field(1, "k"));
const MIB = 1024 * 1024;

/** How a call has ended, and after how many ms. The text is "waits" until then. */
interface Result {
  code: number;
  text: string;
  tookMs: number;
}

class Rig {
  readonly world: ClusterWorld;
  readonly sick: Machine;

  constructor(role: "leader" | "follower", size = 3) {
    this.world = new ClusterWorld(3, size, { config: { memoryLimitBytes: 256 * MIB } });
    this.world.start();
    const leader = this.world.newLeader();
    assert.ok(this.world.call(leader, "Lease/LeaseGrant", message([1, 600n], [2, 1n])).ok);
    this.run(1000);
    this.sick = this.world.machines.find((each) => (each === leader) === (role === "leader"))!;
  }

  run(ms: number): void {
    this.world.clock.runFor(ms);
  }

  cut(): void {
    const others = this.world.machines.filter((each) => each !== this.sick);
    this.world.network.partition(
      [this.sick.name],
      others.map(({ name }) => name),
    );
  }

  call(method: string, request: Uint8Array, metadata = GO_METADATA, at = this.sick): Result {
    const { clock } = this.world;
    const member = at.member!;
    const result = { code: -1, text: "waits", tookMs: Infinity };
    const beganMs = clock.monotonicMs();
    const done = (outcome: Outcome): void => {
      result.code = outcome.ok ? Code.ok : outcome.code;
      result.text = outcome.ok || outcome.code === Code.ok ? "OK" : outcome.text;
      result.tookMs = clock.monotonicMs() - beganMs;
    };
    if (/Watch|KeepAlive/u.test(method))
      member.send(
        member.open(method, () => {}, done, metadata),
        request,
      );
    else member.call(method, request, done, () => {}, metadata);
    return result;
  }
}

function assertRedirected({ code, text, tookMs }: Result, expected: Code, msMax: number): void {
  assert.ok(isRedirect(text), text);
  assert.equal(code, expected);
  assert.ok(tookMs <= msMax, `${tookMs} ms`);
}

for (const role of ["leader", "follower"] as const) {
  test(`a ${role} that is cut off redirects reads, streams and unsent writes only`, () => {
    const rig = new Rig(role);
    const streams = [
      rig.call("Watch/Watch", WATCH),
      rig.call("Lease/LeaseKeepAlive", field(1, 1n)),
    ];
    rig.cut();
    const sent = rig.call("Put", PUT);
    const lock = rig.call("v3lockpb.Lock/Lock", message([1, "l"], [2, 1n]));
    rig.run(500);
    const unsent = [
      rig.call("Put", putBytes("unsent", "v")),
      rig.call("Auth/RoleAdd", field(1, "role")),
      rig.call("Range", GET),
      rig.call("Txn", field(2, field(1, GET))),
      rig.call("Cluster/MemberList", field(1, true)),
    ];
    const ours = rig.call("Put", PUT, new Map([[REDIRECTS_KEY, "1"]]));
    rig.run(3000);
    for (const result of streams) assertRedirected(result, Code.unavailable, 1600);
    for (const result of unsent) assertRedirected(result, Code.deadlineExceeded, 1100);
    assertRedirected(ours, Code.unavailable, 1100);
    assert.equal(sent.text, "waits");
    assert.equal(lock.text, "waits");
    assert.match(rig.sick.member!.metricsText(), /^skein_server_redirecting 1$/mu);
    const held = rig.call("Put", PUT);
    rig.world.network.heal();
    rig.run(1000);
    assert.equal(held.text, "OK", "the hold ends when the member can serve");
    assert.equal(sent.text, "OK");
    assert.equal(rig.world.get(rig.sick, "unsent"), undefined);
    assert.match(rig.sick.member!.metricsText(), /^skein_server_redirecting 0$/mu);
  });
}

test("without a quorum, the calls that need none work, and other clients keep waiting", () => {
  const rig = new Rig("follower");
  rig.cut();
  rig.run(2000);
  const local = [
    rig.call("Maintenance/Status", EMPTY),
    rig.call("Maintenance/Snapshot", EMPTY),
    rig.call("Cluster/MemberList", EMPTY),
    rig.call("Range", message([1, "k"], [7, true])),
  ];
  const stub = new Map([["user-agent", "grpc-go/1.83.2"]]);
  const java = new Map([...GO_METADATA, ["user-agent", "grpc-java-netty/1.70"]]);
  const waiting = [rig.call("RangeStream", GET)];
  for (const metadata of [stub, java]) {
    waiting.push(rig.call("Put", PUT, metadata), rig.call("Range", GET, metadata));
  }
  const watch = rig.call("Watch/Watch", WATCH, java);
  rig.run(2000);
  for (const { text } of local) assert.equal(text, "OK");
  rig.world.network.heal();
  rig.run(1000);
  for (const { text } of waiting) assert.equal(text, "OK");
  assert.equal(watch.text, "waits");
});

test("a Go client's first attempts are held briefly, and all of them last for a minute", () => {
  const rig = new Rig("follower");
  rig.cut();
  rig.run(2000);
  const { clock } = rig.world;
  const beganMs = clock.monotonicMs();
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
    const result = rig.call("Range", GET);
    clock.runUntil(() => result.text !== "waits", 2000);
    assertRedirected(result, Code.deadlineExceeded, attempt < 3 ? 310 : 910);
  }
  assert.ok(clock.monotonicMs() - beganMs > 60_000);
});

test("new streams are held, a lease's only briefly, and a required leader is missed", () => {
  const rig = new Rig("follower");
  rig.cut();
  rig.run(5100);
  const watch = rig.call("Watch/Watch", WATCH);
  const renewal = rig.call("Lease/LeaseKeepAlive", field(1, 1n));
  const demanding = rig.call(
    "Watch/Watch",
    WATCH,
    new Map([...GO_METADATA, ["hasleader", "true"]]),
  );
  const login = rig.call("Auth/Authenticate", message([1, "ann"], [2, "secret"]));
  rig.run(1000);
  assertRedirected(watch, Code.unavailable, 910);
  assert.ok(watch.tookMs >= 600);
  assertRedirected(renewal, Code.unavailable, 310);
  assert.equal(demanding.text, "etcdserver: no leader");
  assert.equal(login.code, Code.unavailable, "another code would end the watch that logs in");
  assert.ok(
    isRepeated("Auth/Authenticate", { ok: false, code: Code.unavailable, text: login.text }),
  );
});

const HANGS = {
  "the whole disk": ({ disk }: Machine) => disk.faults.hang(),
  "the database": ({ disk }: Machine) => (disk.faults.syncDelayMs.data = 600_000),
};
for (const [what, hang] of Object.entries(HANGS)) {
  test(`if ${what} hangs, a follower serves while it has room, and fails no write`, () => {
    const rig = new Rig("follower");
    hang(rig.sick);
    const watch = rig.call("Watch/Watch", WATCH);
    const renewal = rig.call("Lease/LeaseKeepAlive", field(1, 1n));
    const puts: Result[] = [];
    for (let at = 0; at < 2000 && watch.text === "waits"; at += 1) {
      // The values grow after 8 s, to reach the bound soon.
      puts.push(rig.call("Put", putBytes(`k${at}`, "x".repeat(at < 160 ? 100 : 40_000))));
      rig.run(50);
    }
    const other = rig.call("Put", PUT, new Map());
    rig.run(1000);
    for (const { text } of puts.slice(0, 170)) assert.equal(text, "OK");
    for (const { text } of puts) assert.ok(text === "OK" || isRedirect(text), text);
    assert.match(watch.text, /disk is too far behind/u);
    assert.equal(renewal.text, "waits", "the stream of renewals stays open");
    assert.equal(other.text, "waits", "a client that is not redirected waits as on etcd");
  });
}

for (const size of [1, 3]) {
  test(`nobody is redirected if the disks of all ${size} members are slow under load`, () => {
    const rig = new Rig("leader", size);
    const { machines } = rig.world;
    for (const { disk } of machines) disk.faults.syncDelayMs.log = 2000;
    const results = machines.map((at) => rig.call("Watch/Watch", WATCH, GO_METADATA, at));
    for (let at = 0; at < 100; at += 1) {
      results.push(
        rig.call("Put", putBytes("big", "x".repeat(100_000)), GO_METADATA, machines[at % size]),
      );
      rig.run(100);
    }
    for (const { text } of results) assert.ok(!isRedirect(text), text);
  });
}

test("neither a pause of the member itself nor an election redirects its clients", () => {
  const rig = new Rig("follower");
  const watch = rig.call("Watch/Watch", WATCH);
  rig.world.stall(rig.sick);
  rig.run(3000);
  rig.world.resume(rig.sick);
  rig.run(1000);
  rig.world.stall(rig.world.leader!);
  rig.run(3000);
  assert.equal(watch.text, "waits");
});

test("a short outage does not end the streams of a Go client that would log in again", () => {
  const rig = new Rig("follower");
  const watch = rig.call("Watch/Watch", WATCH, new Map([...GO_METADATA, ["token", "t"]]));
  rig.cut();
  rig.run(7000);
  assert.equal(watch.text, "waits");
  rig.run(2000);
  assertRedirected(watch, Code.unavailable, 9000);
});

test("a member whose hung disk the quorum needs holds writes, and keeps its streams", () => {
  const rig = new Rig("follower");
  const { machines, leader } = rig.world;
  for (const machine of machines) if (machine !== leader) machine.disk.faults.hang();
  rig.call("Put", PUT);
  const watch = rig.call("Watch/Watch", WATCH);
  const renewal = rig.call("Lease/LeaseKeepAlive", field(1, 1n));
  rig.run(20_000);
  assert.equal(watch.text, "waits");
  assert.equal(renewal.text, "waits");
  const put = rig.call("Put", PUT, new Map());
  rig.run(6000);
  assert.equal(put.text, "waits");
  rig.run(2000);
  assert.equal(put.text, "etcdserver: request timed out");
});
