// A member of a cluster whose database has probably lost keys.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Layout, PAGE_BYTES } from "../../../src/offline/recover/testing/pages.ts";
import { fill, Recording } from "../../../src/offline/recover/testing/recording.ts";
import { ClusterWorld } from "../cluster/world.ts";
import { RepairCluster } from "./cluster.ts";
import { contentOf, DATABASE } from "./files.ts";
import type { RepairHost } from "./host.ts";

const COPY = "data/member/doubted";
const LONG_MS = 20_000;

/** Gives the database a free page of another history, and removes its checksums. */
function plantDoubt({ disk }: RepairHost): void {
  const other = new Layout(fill(new Recording(), 30).commit());
  const file = disk.openSync(DATABASE, { write: true });
  const end = disk.sizeSync(file);
  disk.writeSync(file, other.page(other.leafAt(2), end / PAGE_BYTES), end);
  disk.syncSync(file);
  disk.closeSync(file);
  disk.unlinkSync("data/member/db.sums");
}

test("a member that lacks a put of its log keeps a copy, although its newest change fits", () => {
  const world = new ClusterWorld(1, 1);
  const cluster = new RepairCluster(world);
  const [host] = cluster.machines;
  host!.start();
  const machine = world.newLeader();
  for (const key of ["lost", "last"]) assert.ok(world.put(machine, key, `the ${key} value`).ok);
  cluster.run(LONG_MS);
  host!.crash("kill");
  const bytes = contentOf(machine.disk, DATABASE);
  for (let at = 0; (at = bytes.indexOf("the lost", at)) >= 0;) bytes.write("an older", at);
  const file = machine.disk.openSync(DATABASE, { write: true });
  machine.disk.writeSync(file, bytes, 0);
  machine.disk.closeSync(file);
  machine.disk.unlinkSync("data/member/db.sums");
  host!.start();
  cluster.run(LONG_MS);
  assert.ok(host!.isServing);
  assert.ok(machine.disk.existsSync(COPY));
});

test("a member without room for the copy changes nothing, and joins when there is room", () => {
  const world = new ClusterWorld(1, 3);
  const cluster = new RepairCluster(world);
  for (const each of cluster.machines) each.start();
  const leader = world.newLeader();
  for (let at = 0; at < 20; at++) assert.ok(world.put(leader, `own${at}`, "1").ok);
  cluster.run(LONG_MS);
  const host = cluster.machines.find(({ machine }) => machine !== leader)!;
  const { machine } = host;
  host.crash("kill");
  plantDoubt(host);
  const doubted = contentOf(machine.disk, DATABASE);
  const isUnchanged = (path: string): boolean => doubted.equals(contentOf(machine.disk, path));
  const metric = (value: number): string => `skein_database_in_doubt{copy="${COPY}"} ${value}`;

  machine.disk.faults.add({ path: "doubted", op: "write", times: Infinity, code: "ENOSPC" });
  host.start();
  assert.ok(world.put(leader, "meanwhile", "1").ok);
  cluster.run(LONG_MS);
  assert.equal(host.exit, null);
  assert.equal(host.isServing, false);
  assert.equal(machine.run!.startRefusals()[0]?.name, "NO_ROOM_FOR_COPY");
  assert.ok(isUnchanged(DATABASE));

  machine.disk.faults.clear();
  cluster.run(LONG_MS);
  assert.deepEqual(machine.run!.startRefusals(), []);
  assert.equal(world.get(machine, "meanwhile"), "1");

  host.crash("power");
  host.start();
  cluster.run(LONG_MS);
  assert.ok(isUnchanged(`${COPY}/member/snap/db`));
  assert.ok(machine.member!.metricsText().includes(metric(1)));
  machine.disk.renameSync(COPY, "elsewhere");
  assert.ok(machine.member!.metricsText().includes(metric(0)));
  host.crash("kill");
  host.start();
  cluster.run(LONG_MS);
  assert.ok(host.isServing);
  assert.equal(machine.disk.existsSync(COPY), false, "a dismissed doubt does not return");
});
