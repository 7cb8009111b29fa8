// etcd's log lines about faults, which tools such as etcd-ocp-diag count. Each fault must cause its
// lines, with etcd's levels and fields, and no others of them.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { LogFields, Logger } from "../../../src/platform/logger.ts";
import {
  createRangeRequest,
  encodeRangeRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { ClusterWorld, type Machine } from "./world.ts";

const LOST = "warn lost TCP streaming connection with remote peer";
/** Each line as etcd 3.7 writes it: the level, the message, and the fields. */
const LINES = {
  elected: "info raft.node: ID elected leader ID at term ID: logger",
  changed: "info raft.node: ID changed leader from ID to ID at term ID: logger",
  lostLeader: "info raft.node: ID lost leader ID at term ID: logger",
  heartbeat:
    "warn leader failed to send out heartbeat on time; took too long, leader is overloaded " +
    "likely from slow disk: to,heartbeat-interval,expected-duration,exceeded-duration",
  slowRead:
    "warn waiting for ReadIndex response took too long, retrying: sent-request-id,retry-timeout",
  readTimeout:
    "warn timed out waiting for read index response (local node might have slow network): timeout",
  lostReader: `${LOST}: stream-reader-type,local-member-id,remote-peer-id,error`,
  lostWriter: `${LOST}: stream-writer-type,local-member-id,remote-peer-id`,
  established: "info established TCP streaming connection with remote peer: stream-",
};
type Counts = Partial<Record<keyof typeof LINES, number>>;

const GET = encodeRangeRequestToBytes({ ...createRangeRequest(), key: Uint8Array.of(1) });

function started() {
  let lines: { readonly member: unknown; readonly text: string }[] = [];
  const loggerWith = (common: LogFields): Logger => ({
    enabled: (level) => level !== "debug",
    with: (more) => loggerWith({ ...common, ...more }),
    log: (level, message, own) => {
      const { m: member, "omitted-lines": _, ...fields } = { ...common, ...own };
      lines.push({ member, text: `${level} ${message}: ${Object.keys(fields).join()}` });
    },
  });
  const world = new ClusterWorld(5, 3, { logger: loggerWith({}) });
  world.start();
  const leader = world.newLeader();
  for (const machine of world.machines) world.publish(machine);
  world.clock.runFor(6000);
  /** The lines of a member since the last call for that member. */
  const take = ({ name }: Machine): string[] => {
    const own = lines.filter(({ member }) => member === name);
    lines = lines.filter(({ member }) => member !== name);
    return own.map(({ text }) => text);
  };
  const counts = (machine: Machine): Counts => {
    const texts = take(machine).map((text) => text.replaceAll(/(?<= )[\da-f]+(?=[ :])/gu, "ID"));
    const all = Object.entries(LINES).map(([name, line]): [string, number] => [
      name,
      texts.filter((text) => (name === "established" ? text.startsWith(line) : text === line))
        .length,
    ]);
    return Object.fromEntries(all.filter(([, count]) => count > 0));
  };
  const atStart = world.machines.map(counts);
  const [other, third] = world.machines.filter((machine) => machine !== leader);
  return { world, leader, other: other!, third: third!, take, counts, atStart };
}

const idOf = ({ member }: Machine): string => member!.replica.start.memberId.toString(16);

test("a healthy cluster logs its election and its streams, and then none of the lines", () => {
  const { world, other, counts, atStart } = started();
  for (const each of atStart) assert.deepEqual(each, { elected: 1, established: 8 });
  for (let second = 0; second < 30; second += 1) {
    world.put(other, "k", "v");
    world.get(other, "k");
    world.clock.runFor(1000);
  }
  for (const machine of world.machines) assert.deepEqual(counts(machine), {});
});

test("a leader is killed, and returns", () => {
  const { world, leader, other, third, take, counts } = started();
  const oldId = idOf(leader);
  world.kill(leader, "kill");
  const next = world.newLeader(leader);
  world.clock.runFor(20_000);
  assert.deepEqual(counts(other), { lostLeader: 1, elected: 1, lostReader: 2, lostWriter: 2 });
  const { term } = next.member!.replica.group;
  const texts = take(third).join("\n");
  assert.ok(texts.includes(`raft.node: ${idOf(third)} lost leader ${oldId} at term`), texts);
  assert.ok(texts.includes(`${idOf(third)} elected leader ${idOf(next)} at term ${term}:`), texts);
  world.start([leader]);
  world.clock.runFor(5000);
  assert.deepEqual(counts(other), { established: 4 });
});

test("a leader stands still for less than an election timeout", () => {
  const { world, leader, other, counts } = started();
  world.stall(leader);
  world.clock.startTimer(700, () => world.resume(leader));
  world.get(other, "k");
  world.clock.runFor(500);
  assert.deepEqual(counts(leader), { heartbeat: 2 });
  assert.deepEqual(counts(other), { slowRead: 1 });
});

test("a leader that was replaced while it stood still learns of the change", () => {
  const { world, leader, counts } = started();
  world.stall(leader);
  world.newLeader(leader);
  world.clock.runFor(500);
  world.resume(leader);
  world.clock.runFor(1000);
  const { changed = 0, elected = 0, lostLeader = 0 } = counts(leader);
  assert.equal(changed + elected, 1);
  assert.equal(lostLeader, elected);
});

test("a read times out without a quorum", () => {
  const { world, leader, other, third, counts } = started();
  world.stall(other);
  world.stall(third);
  world.call(leader, "Range", GET);
  world.clock.runFor(10_000);
  const { slowRead, readTimeout, lostLeader } = counts(leader);
  assert.equal(slowRead, 1);
  assert.ok(readTimeout! >= 1);
  assert.equal(lostLeader, 1);
});

test("faults that repeat for a minute cause a bounded number of lines", () => {
  const { world, leader, other, third, counts } = started();
  for (let round = 0; round < 60; round += 1) {
    world.kill(third, "kill");
    world.start([third]);
    world.clock.runFor(300);
    world.stall(leader);
    world.clock.startTimer(700, () => world.resume(leader));
    world.get(other, "k");
  }
  const { heartbeat, lostWriter, lostReader, established } = counts(leader);
  assert.ok(heartbeat! <= 2 * 13, `${heartbeat} late heartbeats`);
  assert.ok(lostWriter! + lostReader! <= 16 * 7, `${lostWriter} and ${lostReader} lost streams`);
  assert.ok(established! <= 16 * 7, `${established} established streams`);
  assert.ok(counts(other).slowRead! <= 13);
});
