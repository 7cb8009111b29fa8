// Random histories with random lost blocks. The stores are small, so that a page is soon used
// again for another version of itself, which is the hardest case.

import { Prng } from "../../../base/prng.ts";
import { BLOCK_BYTES } from "../values/long-values.ts";
import { keyAt } from "../look-back.ts";
import type { Files } from "./directory.ts";
import { Recording } from "./recording.ts";
import * as request from "./requests.ts";

const COMMITS = 50;
/** A cut loses blocks of at most this many commits, and the log begins before them. */
const LOST_COMMITS_MAX = 12;

interface Frame {
  readonly db: Buffer;
  readonly index: number;
}

/** One history, whose seed also chooses the kind of its requests. */
export class RandomHistory {
  readonly recording = new Recording();
  readonly kind;
  readonly #prng: Prng;
  readonly #frames: Frame[] = [];
  readonly #leases: bigint[] = [];

  constructor(seed: number) {
    const prng = new Prng(seed);
    const { recording } = this;
    this.#prng = prng;
    const kind = {
      keys: prng.pick([8, 60, 300]),
      valueBytes: prng.pick([20, 300, 1500, 1500, 9000]),
      leases: prng.pick([0, 0, 3, 50, 150]),
      users: prng.pick([0, 0, 2, 30]),
      stepsMax: prng.pick([1, 4, 20]),
      repeats: prng.pick([0, 0.2, 0.9]),
      compactions: prng.pick([0, 0.05, 0.2]),
      isGuarded: prng.chance(0.5),
      choosesLeaseIds: prng.chance(0.3),
    };
    this.kind = kind;
    for (let at = 0; at < kind.users; at += 2) recording.send(request.addUser(`user${at}`));
    if (kind.users > 0 && prng.chance(0.7)) recording.send(...request.enableAuth());
    for (let at = 0; at < kind.leases; at++) this.#grant();
    for (let at = 0; at < kind.keys; at++) recording.send(this.#put(`key${at}`));
    for (let commit = 0; commit < COMMITS; commit++) {
      for (let steps = prng.between(1, kind.stepsMax); steps > 0; steps--) this.#step();
      if (prng.chance(kind.compactions))
        recording.send(request.compact(Math.max(1, recording.revision - prng.pick([0, 5, 40]))));
      this.#frames.push({ db: recording.commit(prng.pick([3, Infinity])), index: recording.index });
    }
  }

  /** The files after a power cut, with the first part of the log purged. */
  cut(): Files {
    const prng = this.#prng;
    const last = prng.between(2 * LOST_COMMITS_MAX, COMMITS - 1);
    const first = last - prng.between(1, LOST_COMMITS_MAX);
    const logStart = this.#frames[prng.below(first - LOST_COMMITS_MAX + 1)]!.index;
    const frames = this.#frames.slice(first, last + 1);
    const chance = prng.between(10, 90) / 100;
    const mixed = (versions: Buffer[]): Buffer => {
      const bytes = Buffer.from(versions.pop()!);
      for (let at = 0; at < bytes.length; at += BLOCK_BYTES) {
        if (!prng.chance(chance)) continue;
        const block = bytes.subarray(at, at + BLOCK_BYTES).fill(0);
        block.set(prng.pick(versions).subarray(at, at + block.length));
      }
      return bytes;
    };
    return {
      db: mixed(frames.map(({ db }) => db)),
      wal: mixed(frames.map(({ index }) => this.recording.wal(logStart, index))),
    };
  }

  /**
   * The files after a power cut that leaves few signs: the log has lost its end without a trace,
   * and one block of the database is older than the others.
   */
  quietCut(): Files {
    const prng = this.#prng;
    const last = prng.between(2 * LOST_COMMITS_MAX, COMMITS - 1);
    const first = last - prng.between(1, LOST_COMMITS_MAX);
    const logStart = this.#frames[prng.below(first - LOST_COMMITS_MAX + 1)]!.index;
    const db = Buffer.from(this.#frames[last]!.db);
    const old = this.#frames[prng.between(first, last - 1)]!.db;
    const blockOf = (bytes: Buffer, at: number): Buffer => bytes.subarray(at, at + BLOCK_BYTES);
    const changed: number[] = [];
    for (let at = 0; at < old.length; at += BLOCK_BYTES) {
      if (!blockOf(old, at).equals(blockOf(db, at))) changed.push(at);
    }
    const at = prng.pick(changed);
    blockOf(old, at).copy(db, at);
    return { db, wal: this.recording.wal(logStart, this.#frames[first]!.index) };
  }

  /** The files as they are after a kill. */
  sound(): Files {
    const at = this.#prng.between(2, COMMITS - 1);
    return {
      db: this.#frames[at]!.db,
      wal: this.recording.wal(this.#frames[this.#prng.below(at)]!.index),
    };
  }

  #step(): void {
    const prng = this.#prng;
    const { recording, kind } = this;
    const key = `key${prng.below(kind.keys)}`;
    const dice = prng.below(100);
    recording.user = dice < 80 && prng.chance(0.2) ? "app" : "root";
    if (dice < 75) {
      const write = dice < 60 ? this.#put(key) : request.del(key);
      const revision = prng.chance(0.1)
        ? 0
        : (keyAt(recording.state.store, write.value.key)?.modRevision ?? 0);
      recording.send(kind.isGuarded ? request.txn([write], revision) : write);
    } else if (dice < 80)
      recording.send(request.txn([1, 2, 3, 4, 5].map((end) => this.#put(`${key}/${end}`))));
    else if (dice < 83) recording.send(request.del(key, `${key}0`));
    else if (dice < 89 && kind.leases > 0) this.#grant();
    else if (dice < 95 && kind.leases > 0) recording.send(request.revoke(prng.pick(this.#leases)));
    else if (dice >= 95 && kind.users > 0) {
      const name = `user${prng.below(kind.users)}`;
      recording.send(
        prng.pick([
          request.addUser(name),
          request.deleteUser(name),
          request.allow("app", prng.chance(0.5)),
        ]),
      );
    } else recording.send(this.#put(key));
  }

  #grant(): void {
    this.#leases.push(
      this.kind.choosesLeaseIds
        ? BigInt(this.#prng.between(1, 3 * this.kind.leases))
        : this.recording.nextRequestId,
    );
    this.recording.send(request.grant(this.#leases.at(-1)!, this.#prng.between(10, 99)));
  }

  #put(key: string): ReturnType<typeof request.put> {
    const prng = this.#prng;
    const { valueBytes, repeats, leases } = this.kind;
    const isRepeat = prng.chance(repeats);
    const value = Buffer.alloc(isRepeat ? valueBytes : prng.between(8, valueBytes), "x");
    if (!isRepeat) prng.fill(value);
    return request.put(key, value, leases > 0 && prng.chance(0.3) ? prng.pick(this.#leases) : 0n);
  }
}
