// Saves database snapshots of a sharded cluster, and compares them with what the shards executed.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { inOneGo } from "../../../src/base/sliced.ts";
import { copyOfSpan, joinBytes } from "../../../src/base/span.ts";
import { decodeSnapshotResponse } from "../../../src/proto/gen/etcdserverpb.ts";
import { decodeKeyValue } from "../../../src/proto/gen/mvccpb.ts";
import { Code } from "../../../src/rpc/rpc.ts";
import { VirtualClock } from "../../../src/sim/world/clock.ts";
import { VirtualDisk } from "../../../src/sim/world/disk.ts";
import { openStore } from "../../../src/state/mvcc/store/kv-store.ts";
import { checkDatabase } from "../../../src/storage/bolt/pages/check.ts";
import { CountedPages } from "../../../src/storage/restore/counted-pages.ts";
import { ReadOnlyBackend } from "../../../src/storage/restore/read-only-backend.ts";
import { DIGEST_BYTES } from "../../../src/storage/restore/snapshot-file.ts";
import { readLeases } from "../../../src/storage/schema/leases.ts";
import type { ClientContext } from "../cluster/simulation/clients.ts";
import { text } from "../cluster/simulation/keys.ts";
import type { ClusterWorld } from "../cluster/world.ts";
import type { SimMember } from "../sim-member.ts";
import type { Stored } from "./executions.ts";

const PAUSE_MS = 3000;

/** Calls `done` with the file, or with the error's text. */
export function saveSnapshot(member: SimMember, done: (file: Uint8Array | string) => void): void {
  const blobs: Uint8Array[] = [];
  member.call(
    "Maintenance/Snapshot",
    new Uint8Array(0),
    (outcome) => done(outcome.ok || outcome.code === Code.ok ? joinBytes(blobs) : outcome.text),
    (bytes) => blobs.push(decodeSnapshotResponse(bytes, 0, bytes.length).blob),
  );
}

/** Checks a snapshot's digest, pages and history as a restore and a start would, and reads it. */
export function readSnapshot(file: Uint8Array) {
  const database = file.subarray(0, -DIGEST_BYTES);
  assert.ok(createHash("sha256").update(database).digest().equals(file.subarray(-DIGEST_BYTES)));
  const disk = new VirtualDisk({ clock: new VirtualClock(), seed: 1 });
  const id = disk.openSync("db", { write: true, create: true });
  disk.writeSync(id, database, 0);
  const pages = new CountedPages(disk, id, "db");
  assert.deepEqual(checkDatabase(pages).problems, []);
  const backend = new ReadOnlyBackend(pages);
  const { currentRevision, compactRevision } = openStore({ backend, hashSeed: 1 });
  const changes: { revision: number; bytes: Uint8Array }[] = [];
  for (const cursor = backend.changes(); cursor.next();) {
    changes.push({ revision: cursor.main, bytes: copyOfSpan(cursor.value) });
  }
  const leases = new Set<bigint>();
  inOneGo(readLeases(backend, (lease) => leases.add(lease.id)));
  return { currentRevision, compactRevision, changes, leases };
}

/** A client that saves a snapshot through any member now and then. */
export class Snapshots {
  readonly #world: ClusterWorld;
  readonly #around: ClientContext;
  /** Each with the revision that its member had when it was requested. */
  readonly #saved: { readonly file: Uint8Array; readonly floor: number }[] = [];
  #isOver = false;

  constructor(world: ClusterWorld, around: ClientContext) {
    this.#world = world;
    this.#around = around;
  }

  start(): void {
    const { clock, prng, tally, checker } = this.#around;
    if (this.#isOver) return;
    clock.startTimer(prng.below(2 * PAUSE_MS), () => this.start());
    const { member } = this.#world.machines[prng.below(this.#world.machines.length)]!;
    member?.process.complete(() => {
      const floor = member.replica.store.currentRevision;
      saveSnapshot(member, (file) => {
        tally.count(typeof file === "string" ? "snapshot failed" : "snapshot saved");
        if (typeof file !== "string") this.#saved.push({ file, floor });
        else if (file.includes("different histories")) checker.problems.push(file);
      });
    });
  }

  stop(): void {
    this.#isOver = true;
  }

  /** Each snapshot must be the history up to one revision, compacted at one point. */
  check(history: ReadonlyMap<number, readonly Stored[]>): void {
    const { problems } = this.#around.checker;
    for (const { file, floor } of this.#saved) {
      const { currentRevision, compactRevision, changes, leases } = readSnapshot(file);
      const all = [...history]
        .filter(([revision]) => revision <= currentRevision)
        .flatMap(([revision, stored]) => stored.map((each) => ({ revision, ...each })));
      const valuesAt = (last: number) => {
        const upTo = all.filter(({ revision }) => revision <= last);
        const newest = new Map(upTo.map((each) => [text(each.key), each]));
        return new Set([...newest.values()].filter(({ kind }) => kind === "put"));
      };
      const kept = valuesAt(compactRevision);
      const wanted = all.filter((each) => each.revision >= compactRevision || kept.has(each));
      const [ours, theirs] = [changes, wanted].map((list) =>
        list.map(({ revision, bytes }) => `${revision} ${Buffer.from(bytes).toString("hex")}`),
      );
      const name = `the snapshot at ${currentRevision}, compacted at ${compactRevision},`;
      if (currentRevision < floor) problems.push(`${name} is older than ${floor}`);
      if (String(ours) !== String(theirs)) problems.push(`${name} has another history`);
      for (const { bytes } of valuesAt(currentRevision)) {
        const { lease } = decodeKeyValue(bytes, 0, bytes.length);
        if (lease !== 0n && !leases.has(lease)) problems.push(`${name} lacks the lease ${lease}`);
      }
    }
  }
}
