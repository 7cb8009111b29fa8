// What `skein backup` stores of a simulated cluster, and the replay of a restore.

import assert from "node:assert/strict";
import { joinBytes } from "../../../src/base/span.ts";
import { Replay } from "../../../src/offline/backup/replay.ts";
import * as pb from "../../../src/proto/gen/skeinpb.ts";
import { Code } from "../../../src/rpc/rpc.ts";
import { VirtualClock } from "../../../src/sim/world/clock.ts";
import { VirtualDisk } from "../../../src/sim/world/disk.ts";
import { DIGEST_BYTES } from "../../../src/storage/restore/snapshot-file.ts";
import type { Outcome, SimMember } from "../sim-member.ts";

/** A snapshot, and the messages of the change stream after it. */
export class Recording {
  readonly seed: pb.SeedResponse;
  readonly batches: pb.ChangesResponse[] = [];
  /** The error that has ended the current stream. */
  failure: Extract<Outcome, { ok: false }> | null = null;
  /** Ends the current stream. */
  detach = (): void => {};
  readonly #database: Uint8Array;

  constructor(messages: readonly pb.SeedResponse[]) {
    this.seed = messages[0]!;
    this.#database = joinBytes(messages.map(({ blob }) => blob)).subarray(0, -DIGEST_BYTES);
    assert.equal(this.seed.remainingBytes, this.#database.length);
  }

  /** Takes a snapshot. `done` is called only if that succeeds. */
  static begin(member: SimMember, done: (recording: Recording) => void): void {
    const messages: pb.SeedResponse[] = [];
    member.call(
      "skeinpb.Changes/Snapshot",
      new Uint8Array(0),
      (outcome) => {
        if (outcome.ok || outcome.code === Code.ok) done(new Recording(messages));
      },
      (bytes) => messages.push(pb.decodeSeedResponse(bytes, 0, bytes.length)),
    );
  }

  get position(): pb.Position {
    return (this.batches.at(-1) ?? this.seed).position!;
  }

  /** Continues the stream on `member`. */
  attach(member: SimMember, withoutEffects = false): void {
    let isCurrent = true;
    let callId = -1;
    const request = pb.encodeChangesRequestToBytes({ after: this.position, withoutEffects });
    this.detach();
    this.failure = null;
    this.detach = () => {
      if (isCurrent) member.process.complete(() => member.cancel(callId));
      isCurrent = false;
    };
    const ended = (outcome: Outcome): void => {
      if (isCurrent && !outcome.ok) this.failure = outcome;
      isCurrent = false;
    };
    member.process.complete(() => {
      callId = member.call("skeinpb.Changes/Stream", request, ended, (bytes) => {
        if (isCurrent) this.batches.push(pb.decodeChangesResponse(bytes, 0, bytes.length));
      });
    });
  }

  /** Replays up to `revision`. `before` sees the state before each entry. */
  restore(revision = Infinity, before?: (index: number, replay: Replay) => void): Replay {
    const clock = new VirtualClock();
    const disk = new VirtualDisk({ clock, seed: 1 });
    disk.mkdirSync("data");
    const file = disk.openSync("data/db", { write: true, create: true });
    disk.writeSync(file, this.#database, 0);
    disk.closeSync(file);
    const replay = new Replay({ clock, disk, hashSeed: 1 }, "data/db", revision);
    let { index } = this.seed.position!;
    for (const { entries, effects } of this.batches) {
      replay.effects.beginBatch(effects);
      for (const entry of entries) {
        if (replay.store.currentRevision >= revision) return replay;
        assert.equal(entry.index, ++index);
        before?.(index, replay);
        replay.apply(entry);
      }
    }
    return replay;
  }
}
