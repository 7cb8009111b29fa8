// The records of the shared log, and their replay at the start.
//
// A `state` or `tombstone` record holds all that is known about a group, so the group's earlier
// records are no longer needed. An `append` record adds to the last `state`.

import type { ByteWriter } from "../../../base/byte-writer.ts";
import type { Entry, HardState } from "../../../raft/types.ts";
import { rewriteRange } from "../../../storage/wal/repair.ts";
import { FormatError, Reader, writeEntries } from "../encoding.ts";
import { bodyLength, damaged, type Directory, HEADER_BYTES, readFrame } from "../files.ts";
import { GroupLog, type Tombstone } from "./group-log.ts";
import { readMembership, readPosition, writeMembership, writePosition } from "../membership.ts";

const RecordType = { state: 1, append: 2, tombstone: 3 } as const;

/** What the log holds for one group. */
export type GroupState = GroupLog | Tombstone;

/** A file of the log. */
export interface Segment {
  readonly number: number;
  bytes: number;
}

/** Writes a record that replaces all earlier ones of the group. */
export function writeState(out: ByteWriter, state: GroupState): void {
  out.varint(state instanceof GroupLog ? RecordType.state : RecordType.tombstone);
  out.varint(state.group);
  out.varint(Number(state.replicaId));
  if (!(state instanceof GroupLog)) return writeMembership(out, state.membership);
  writePosition(out, state.base);
  out.varint(state.base.file);
  out.varint(state.base.flushedIndex);
  writeHardState(out, state.hardState);
  writeEntries(out, state.live);
}

/** Writes the hard state of `log`, and `entries`. */
export function writeAppend(out: ByteWriter, log: GroupLog, entries: readonly Entry[]): void {
  out.varint(RecordType.append);
  out.varint(log.group);
  writeHardState(out, log.hardState);
  out.varint(entries[0]?.index ?? 0);
  writeEntries(out, entries);
}

function writeHardState(out: ByteWriter, { term, vote, commit }: HardState): void {
  out.varint(term);
  out.varint(Number(vote));
  out.varint(commit);
}

function readHardState(input: Reader): HardState {
  return { term: input.number(), vote: input.replicaId(), commit: input.number() };
}

/** The contents of the log. */
export class LogReplay {
  readonly segments: Segment[] = [];
  /** By group: its state, and the segment of its last `state` or `tombstone` record. */
  readonly groups = new Map<number, { state: GroupState; segment: number }>();
  /** Groups with appends whose `state` was in a deleted segment. A later `state` must follow. */
  readonly #orphans = new Set<number>();
  readonly #dir: Directory;

  /** Reads the log, cuts off a torn write and syncs the rest. @throws DiskError, FormatError */
  constructor(dir: Directory) {
    this.#dir = dir;
    const numbers = dir.list("log");
    for (const [at, number] of numbers.entries()) {
      if (number !== numbers[0]! + at) throw damaged(dir.path, `log file ${number - 1} is missing`);
      this.#readSegment(number, at === numbers.length - 1);
    }
    for (const group of this.#orphans) {
      throw damaged(dir.path, `the beginning of the log of group ${group} is missing`);
    }
    dir.disk.syncDirSync(dir.path);
  }

  #readSegment(number: number, isLast: boolean): void {
    const { disk } = this.#dir;
    const path = this.#dir.pathOf(number, "log");
    const file = disk.openSync(path, { write: isLast });
    try {
      let lastOffset = 0;
      let offset = 0;
      for (let body; (body = readFrame(disk, file, number, offset)) !== null;) {
        for (const input = new Reader(body); !input.isDone;) this.#readRecord(input, number);
        lastOffset = offset;
        offset = offset + HEADER_BYTES + body.length;
      }
      const rest = new Uint8Array(disk.sizeSync(file) - offset);
      if (rest.length > 0) {
        disk.readSync(file, rest, offset);
        if (!isLast || hasLaterFrame(rest, number, offset)) {
          throw damaged(path, `wrong checksum at offset ${offset}`);
        }
        disk.truncateSync(file, offset);
      }
      if (isLast) {
        // After a kill or a failed sync, the last frame may be in the page cache only.
        rewriteRange(disk, file, lastOffset, offset);
        disk.syncSync(file);
      }
      this.segments.push({ number, bytes: offset });
    } finally {
      disk.closeSync(file);
    }
  }

  #readRecord(input: Reader, segment: number): void {
    const type = input.number();
    const group = input.number();
    if (type === RecordType.append) return this.#readAppend(input, group);
    const replicaId = input.replicaId();
    let state: GroupState;
    if (type === RecordType.tombstone) {
      state = { group, replicaId, membership: readMembership(input) };
    } else if (type === RecordType.state) {
      const base = { ...readPosition(input), file: input.number(), flushedIndex: input.number() };
      const log = new GroupLog(group, replicaId, base, readHardState(input));
      log.append(input.entries(base.index + 1));
      state = log;
    } else {
      throw new FormatError(`${this.#dir.path} was written by a newer version; use that version`);
    }
    this.groups.set(group, { state, segment });
    this.#orphans.delete(group);
  }

  #readAppend(input: Reader, group: number): void {
    const hardState = readHardState(input);
    const entries = input.entries(input.number());
    const log = this.groups.get(group)?.state;
    if (!(log instanceof GroupLog)) return void this.#orphans.add(group);
    log.hardState = hardState;
    log.append(entries);
  }
}

/** A frame is written only when the one before is durable, so only the last one can be torn. */
function hasLaterFrame(rest: Uint8Array, number: number, offset: number): boolean {
  for (let at = 1; at < rest.length; at += 1) {
    if (bodyLength(rest, at, number, offset + at) > 0) return true;
  }
  return false;
}
