// A sick member costs the healthy ones little (docs/design/consensus.md#pacing).
import assert from "node:assert/strict";
import { test } from "node:test";
import { MessageType } from "../../../src/raft/message.ts";
import { isRedirect } from "../../../src/wire/grpc/redirect.ts";
import { field } from "../../compat/errors/proto-writer.ts";
import { GO_METADATA } from "../go-client.ts";
import { ClusterWorld, type Machine, putBytes } from "./world.ts";

const CONFIG = { memoryLimitBytes: 256 * 1024 * 1024, snapshotCatchupEntries: 10 };
const STEP_MS = 100;
const GETS_PER_STEP = 4;

/** Three members, of which `writer` gets large puts and reads, and `sick` gets small puts. */
class Rig {
  readonly world = new ClusterWorld(3, 3, { config: CONFIG });
  readonly sick: Machine;
  readonly writer: Machine;
  /** How the puts at the sick member have ended: "OK", "redirected", "waits" or an error. */
  readonly #ends: string[] = [];
  snapshots = 0;

  constructor(role: "leader" | "follower") {
    const { world } = this;
    world.start();
    const leader = world.newLeader();
    world.clock.runFor(1000);
    const followers = world.machines.filter((each) => each !== leader);
    this.sick = role === "leader" ? leader : followers[1]!;
    this.writer = followers[0]!;
    for (const { member } of world.machines) {
      const { transport } = member!;
      const send = transport.send.bind(transport);
      transport.send = (messages) => {
        this.snapshots += messages.filter(({ type }) => type === MessageType.snap).length;
        send(messages);
      };
    }
  }

  /** Runs the load for `ms`. Returns the bytes between the members for each byte of a value. */
  load(ms: number, valueBytes: number): number {
    const { network, clock } = this.world;
    const before = network.sentBytes;
    const put = putBytes("large", "x".repeat(valueBytes));
    for (let atMs = 0; atMs < ms; atMs += STEP_MS) {
      this.writer.member!.call("Put", put, () => {});
      this.#putAtSick();
      for (let get = 0; get < GETS_PER_STEP; get += 1) {
        this.writer.member!.call("Range", field(1, "k"), () => {});
        clock.runFor(STEP_MS / GETS_PER_STEP);
      }
    }
    return (network.sentBytes - before) / ((valueBytes * ms) / STEP_MS);
  }

  #putAtSick(): void {
    const at = this.#ends.push("waits") - 1;
    this.sick.member!.call(
      "Put",
      putBytes("k", "v"),
      (outcome) => {
        const text = outcome.ok ? "OK" : outcome.text;
        this.#ends[at] = isRedirect(text) ? "redirected" : text;
      },
      () => {},
      GO_METADATA,
    );
  }

  /** The distinct ways in which the sick member's puts end, from the put number `first` on. */
  ends(first = 0): string[] {
    this.world.clock.runFor(3000);
    assert.deepEqual(this.world.fatal, []);
    return [...new Set(this.#ends.slice(first))];
  }
}

/** A value goes to the leader and then to two followers. The other messages are small. */
function assertSentOnce(copies: number): void {
  assert.ok(copies < 3.3, `each value was sent ${copies} times`);
}

test("a former leader with a hung disk gets each entry once, and serves beyond one message", () => {
  const rig = new Rig("leader");
  rig.sick.disk.faults.hang();
  rig.load(2000, 100);
  assert.notEqual(rig.world.leader, rig.sick);
  assertSentOnce(rig.load(4000, 30_000));
  assert.deepEqual(rig.ends(), ["OK"]);
});

for (const role of ["leader", "follower"] as const) {
  test(`a ${role} whose disk hangs gets no Raft snapshot until the disk works again`, () => {
    const rig = new Rig(role);
    const endHang = rig.sick.disk.faults.hang();
    rig.load(5000, 100);
    assertSentOnce(rig.load(7000, 100_000));
    assert.equal(rig.snapshots, 0);
    assert.deepEqual(rig.ends(), ["OK", "redirected"]);
    endHang();
    rig.world.clock.runFor(2000);
    assert.equal(rig.snapshots, 1);
    assert.ok(rig.world.put(rig.sick, "k", "v").ok);
  });
}

test("refused Raft snapshots back off, and the member that needs one redirects its clients", () => {
  const rig = new Rig("follower");
  rig.sick.disk.faults.hang();
  rig.load(6000, 100);
  rig.world.network.reset(rig.sick.name, rig.world.leader!.name);
  rig.load(6000, 100);
  assert.ok(rig.snapshots > 0 && rig.snapshots <= 7, `${rig.snapshots} snapshots`);
  // The member needs four ticks to notice that its appends have ended.
  assert.deepEqual(rig.ends(65), ["redirected"]);
});

test("a follower whose disk cannot keep up redirects its clients, and none times out", () => {
  const rig = new Rig("follower");
  rig.sick.disk.faults.syncDelayMs.log = 1000;
  rig.sick.disk.faults.syncDelayMs.data = 1000;
  // The load ends while the follower receives a Raft snapshot, and before it installs that.
  assertSentOnce(rig.load(7000, 180_000));
  assert.equal(rig.snapshots, 1);
  assert.deepEqual(rig.ends(), ["OK", "redirected"]);
});
