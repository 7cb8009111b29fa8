import type { Clock } from "../../platform/clock.ts";
import type { Logger } from "../../platform/logger.ts";
import type { Random } from "../../platform/random.ts";
import type { Scheduler } from "../../platform/sched/scheduler.ts";
import { uint32At, type Directory } from "./files.ts";
import type { NodeLinks } from "./links.ts";
import type { SharedLog } from "./log/shared-log.ts";
import type { SnapshotFiles } from "./log/snapshot-files.ts";
import type { Tuning } from "./types.ts";

/** What all replicas of a node share. */
export interface Context {
  readonly id: bigint;
  readonly tuning: Tuning;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly scheduler: Scheduler;
  readonly dir: Directory;
  readonly log: SharedLog;
  readonly snapshots: SnapshotFiles;
  readonly links: NodeLinks;
  readonly tags: Tags;
  /** The memory of unanswered requests, and the number of replicas. */
  readonly usage: { pendingBytes: number; replicas: number };
}

/** What follows the tag of an entry. */
export const Payload = { command: 0, target: 1 } as const;
export type Payload = (typeof Payload)[keyof typeof Payload];

/** The size of a tag: a random session of 8 bytes, a serial number of 6, and the `Payload`. */
export const TAG_BYTES = 15;
const SESSION_BYTES = 8;

/** Marks entries and reads, so that a process recognises its own and not its predecessor's. */
export class Tags {
  readonly #session = new Uint8Array(SESSION_BYTES);
  #serial = 0;

  constructor(random: Random) {
    random.fill(this.#session);
  }

  /** A copy of `data` behind a new tag. */
  tag(payload: Payload, data: Uint8Array): Uint8Array {
    const bytes = new Uint8Array(TAG_BYTES + data.length);
    bytes.set(this.#session);
    let rest = ++this.#serial;
    for (let at = SESSION_BYTES; at < TAG_BYTES - 1; at += 1, rest = Math.floor(rest / 256)) {
      bytes[at] = rest % 256;
    }
    bytes[TAG_BYTES - 1] = payload;
    bytes.set(data, TAG_BYTES);
    return bytes;
  }

  isOwn(tagged: Uint8Array): boolean {
    for (let at = 0; at < SESSION_BYTES; at += 1)
      if (tagged[at] !== this.#session[at]) return false;
    return true;
  }
}

/** The serial number in a tag. */
export function serialOf(tagged: Uint8Array): number {
  const high = tagged[SESSION_BYTES + 4]! | (tagged[SESSION_BYTES + 5]! << 8);
  return uint32At(tagged, SESSION_BYTES) + high * 2 ** 32;
}
