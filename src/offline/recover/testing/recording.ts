// A member without Raft: it applies requests to a real database, and keeps its log and its true
// state after each entry. Tests damage copies of its files.

import { crc32 } from "node:zlib";
import { crc32cUpdate } from "../../../base/crc32c.ts";
import { inOneGo } from "../../../base/sliced.ts";
import * as pb from "../../../proto/gen/etcdserverpb.ts";
import type { LogRequest } from "../../../proto/log-request.ts";
import { type Entry, EntryType } from "../../../raft/types.ts";
import type { Applier } from "../../../state/apply/applier.ts";
import { OfflineState } from "../../../state/apply/offline-state.ts";
import { NO_HOOK } from "../../../state/apply/results.ts";
import { BlockingDisk } from "../../../storage/restore/blocking-disk.ts";
import * as rig from "../../../storage/restore/testing/rig.ts";
import { readLeases } from "../../../storage/schema/leases.ts";
import { writeMember } from "../../../storage/schema/members.ts";
import { encodeMetadata } from "../../../storage/wal/codec.ts";
import { RecordType, WORD_BYTES } from "../../../storage/wal/format.ts";
import { storedRange } from "../../snapshot-reader.ts";
import { usersText } from "../users.ts";
import { put } from "./requests.ts";

const ALL_KEYS = { key: Uint8Array.of(0), rangeEnd: Uint8Array.of(0) };
const MEMBER_ID = 7n;

/** Everything that the verdict "consistent" is about. */
export function stateText({ store, backend }: OfflineState): string {
  const lines = [`revision ${store.currentRevision}`, usersText(backend)];
  inOneGo(readLeases(backend, ({ id, ttl }) => lines.push(`lease ${id} ${ttl}`)));
  for (const kv of storedRange(store, ALL_KEYS, store.currentRevision)) {
    lines.push(
      [
        Buffer.from(kv.key),
        crc32(kv.value),
        kv.createRevision,
        kv.modRevision,
        kv.version,
        kv.lease,
      ].join(" "),
    );
  }
  return lines.join("\n");
}

function varint(value: number): number[] {
  return value < 0x80 ? [value] : [(value % 0x80) | 0x80, ...varint(Math.floor(value / 0x80))];
}

/** The type and the payload of a WAL record. */
export type WalRecord = readonly [number, Uint8Array];

/** A WAL segment with these entries and other records. */
export function segmentOf(contents: readonly (Entry | WalRecord)[]): Buffer {
  const frames: Buffer[] = [];
  let crc = 0;
  const add = (type: number, data: Uint8Array): void => {
    crc = crc32cUpdate(crc, data, 0, data.length);
    const head = [
      0x08,
      type,
      0x10,
      ...varint(crc),
      ...(data.length > 0 ? [0x1a, ...varint(data.length)] : []),
    ];
    const length = head.length + data.length;
    const padding = (WORD_BYTES - (length % WORD_BYTES)) % WORD_BYTES;
    const word = Buffer.alloc(WORD_BYTES);
    word.writeUInt32LE(length);
    word[WORD_BYTES - 1] = padding === 0 ? 0 : 0x80 | padding;
    frames.push(Buffer.concat([word, Buffer.from(head), data, Buffer.alloc(padding)]));
  };
  add(RecordType.crc, new Uint8Array(0));
  add(RecordType.metadata, encodeMetadata({ nodeId: MEMBER_ID, clusterId: 1n }));
  for (const each of contents) {
    if ("index" in each) {
      const head = [
        0x08,
        each.type,
        0x10,
        each.term,
        0x18,
        ...varint(each.index),
        0x22,
        ...varint(each.data.length),
      ];
      add(RecordType.entry, Buffer.concat([Buffer.from(head), each.data]));
    } else add(...each);
  }
  return Buffer.concat(frames);
}

export interface RecordingOptions {
  /** Starts on this database, in the term after these entries. */
  readonly after?: { readonly db: Uint8Array; readonly entries: readonly Entry[] };
  readonly memberIds?: readonly bigint[];
  /** By default it writes no checksums, like etcd. */
  readonly hasChecksums?: boolean;
}

export class Recording {
  readonly state: OfflineState;
  readonly entries: Entry[];
  /** The user who sends the next requests, once authentication is on. */
  user = "root";
  readonly #term: number;
  readonly #disk: BlockingDisk;
  readonly #applier: Applier;

  constructor({ after, memberIds = [MEMBER_ID], hasChecksums }: RecordingOptions = {}) {
    const { disk, clock } = rig.newRig();
    if (after !== undefined) rig.writeFile(disk, "/db", after.db);
    this.#disk = new BlockingDisk(disk);
    const file = { disk: this.#disk, path: "/db" };
    this.state = new OfflineState(
      hasChecksums ? { ...file, checksums: { path: "/sums" } } : file,
      1,
    );
    this.#applier = this.state.newApplier(clock, NO_HOOK, 0);
    this.entries = [...(after?.entries ?? [])];
    this.#term = (this.entries.at(-1)?.term ?? 1) + 1;
    for (const id of memberIds)
      writeMember(this.state.backend, {
        id,
        name: `m${id}`,
        peerUrls: [`http://host${id}:2380`],
        clientUrls: [],
        isLearner: false,
      });
    for (const entry of this.entries) this.#apply(entry);
  }

  get index(): number {
    return this.entries.length;
  }

  get nextRequestId(): bigint {
    return (MEMBER_ID << 48n) + BigInt(this.index + 1);
  }

  get revision(): number {
    return this.state.store.currentRevision;
  }

  /** The true state after an entry, from a replay of the whole log. */
  stateAt(index: number): string {
    const other = new Recording();
    for (const entry of this.entries.slice(0, index)) other.#apply(entry);
    return stateText(other.state);
  }

  send(...requests: LogRequest[]): void {
    const { authStore } = this.state;
    for (const request of requests) {
      const index = this.index + 1;
      const header = { ...pb.createRequestHeader(), id: this.nextRequestId };
      if (authStore.isEnabled)
        Object.assign(header, { username: this.user, authRevision: authStore.revision });
      const data = pb.encodeInternalRaftRequestToBytes({
        ...pb.createInternalRaftRequest(),
        header,
        request,
      });
      this.entries.push({ index, term: this.#term, type: EntryType.normal, data });
      this.#apply(this.entries.at(-1)!);
    }
  }

  #apply(entry: Entry): void {
    while (this.#applier.apply([entry], 0) === 0);
    this.#disk.settle();
  }

  /** Does up to `steps` steps of a compaction, commits, and returns the database's bytes. */
  commit(steps = Infinity): Buffer {
    for (let step = 0; step < steps && this.state.store.compactStep(20) !== "idle"; step++);
    this.state.committer.commit();
    this.#disk.settle();
    const bytes = Buffer.alloc(this.state.backend.sizeBytes);
    const file = this.#disk.openSync("/db", {});
    this.#disk.readSync(file, bytes, 0);
    this.#disk.closeSync(file);
    return bytes;
  }

  /** The file of checksums. */
  checksums(): Uint8Array {
    return rig.bytesOf(this.#disk, "/sums");
  }

  /** A segment with the entries from `first` to `last`. By default only the first one is purged. */
  wal(first = 2, last = this.index): Buffer {
    return segmentOf(this.entries.slice(first - 1, last));
  }
}

/** Puts the keys `PREFIX0` and so on, with five in each commit and about eight in each leaf. */
export function fill(recording: Recording, count: number, prefix = "key"): Recording {
  for (let at = 0; at < count; at++) {
    recording.send(put(`${prefix}${at}`, `secret ${prefix} ${recording.index}`.padEnd(400, ".")));
    if (at % 5 === 0) recording.commit();
  }
  return recording;
}
