/** Limits that fill only while a member waits for its leader. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { PendingReads } from "../../../src/service/reads.ts";
import { putBytes } from "../cluster/world.ts";
import { AuthWorld, rangeBytes, User } from "./world.ts";

const RENEWAL = pb.encodeLeaseKeepAliveRequestToBytes({ id: 1n });

/** A cluster whose follower hears nothing from its leader, with callers of that follower. */
function withWaitingFollower() {
  const world = new AuthWorld(1, 3);
  world.addUser("reader");
  const reader = world.login("reader").at(world.follower);
  world.clock.runFor(100);
  world.network.block(world.first.name, world.follower.name);
  const member = world.follower.member!;
  return { world, member, reader, root: world.root.at(world.follower) };
}

test("root reads although ranges without a login have used up their account", () => {
  const { world, member, root } = withWaitingFollower();
  const memory = member.platform.memory.account("pendingReads");
  memory.take(memory.capBytes - 1000);
  for (let i = 0; i < 100; i++) world.nobody.at(world.follower).start("Range", rangeBytes("a"));
  world.root.put("a");
  const calls = [rangeBytes("a"), rangeBytes("a", "b")].map((each) => root.start("Range", each));
  world.network.heal();
  for (const call of calls) {
    assert.equal(world.settle(call), "ok");
    assert.ok(Buffer.concat(call.messages).includes("<a>"));
  }
});

test("cancelled calls without a user leave no reads behind, and a new token is accepted", (t) => {
  const { world, member } = withWaitingFollower();
  for (const token of [null, `${"x".repeat(16)}.999999`]) {
    const user = new User(world, world.follower, token);
    const calls = Array.from({ length: 100 }, () => user.start("Put", putBytes("a", "")));
    world.clock.runFor(10);
    for (const { id } of calls) member.dispatcher.cancel(id);
  }
  const root = world.login("root").at(world.follower);
  const { mock } = t.mock.method(PendingReads.prototype, "add");
  const call = root.start("Put", putBytes("a", ""));
  world.clock.runFor(10);
  assert.equal((mock.calls.at(-1)!.this as PendingReads).size, 1);
  world.network.heal();
  assert.equal(world.settle(call), "ok");
});

test("root renews many leases although a reader's renewals have used up their account", () => {
  const { world, member, reader, root } = withWaitingFollower();
  const memory = member.platform.memory.account("keepAlives");
  memory.take(memory.capBytes - 100_000);
  const hog = reader.start("LeaseKeepAlive", RENEWAL);
  // It stops short of the request that no longer fits, which would end the call.
  const QUEUED_REQUEST_BYTES = 24;
  for (let i = 0; i < 10_000 && memory.usedBytes + QUEUED_REQUEST_BYTES <= memory.capBytes; i++) {
    member.send(hog.id, RENEWAL);
  }
  assert.doesNotMatch(hog.status, /memory is short/u);
  const call = root.start("LeaseKeepAlive", RENEWAL);
  for (let i = 1; i < 400; i++) member.send(call.id, RENEWAL);
  world.network.heal();
  assert.ok(
    world.clock.runUntil(() => call.messages.length === 400, 10_000),
    call.status,
  );
  assert.match(hog.status, /memory is short/u);
});
