import { assert } from "../base/assert.ts";
import type { Sliced } from "../base/sliced.ts";
import { copyOf } from "../base/span.ts";
import * as pb from "../proto/gen/federationpb.ts";
import { type Position, SynchronousState } from "../proto/gen/skeinpb.ts";
import { RequestField } from "../proto/log-request.ts";
import { type Entry, EntryType } from "../raft/types.ts";
import type { Backend } from "../storage/backend/backend.ts";
import { deleteEntry, writeEntry } from "../storage/schema/entry.ts";
import { fieldOf, kindOf } from "./entries.ts";
import { beginHistory, continuesWith, epochOf, extendDigest, noteEntry } from "./history.ts";
import {
  chunkPlace,
  eraseRecords,
  leaveLineage,
  readStored,
  RequestQueue,
  writeStored,
} from "./records.ts";
import * as rules from "./shared.ts";

/** Applies one encoded InternalRaftRequest to the stores. */
type RunRequest = (data: Uint8Array) => Sliced<void>;

/** Revisions that a promotion skips per epoch if a tail may be lost. No tail is that long. */
export const REVISION_BUMP = 2 ** 36;

/** No promotion goes beyond this revision, so that revisions stay exact. It allows 65,536 bumps. */
const REVISION_MAX = 2 ** 52;
/** An `End` entry is smaller than this, so the search for one need not decode larger entries. */
const END_BYTES_MAX = 64;

/** The payload of a control entry. */
export type Change = NonNullable<pb.Control["change"]>;

/** What the state needs from the replica. These functions run while an entry is applied. */
export interface StateHost {
  readonly backend: Backend;
  readonly clusterId: bigint;
  revision(): number;
  /** True if the cluster has keys, leases or users. */
  hasData(): boolean;
  /** Skips revisions, and marks them compacted. */
  bump(amount: number): void;
  /** Makes all leases start with their full TTL. */
  clearCheckpoints(): void;
  /** A request is about to be applied. */
  applying(data: Uint8Array): void;
  /** A request reached this cluster's log while it was not the primary. It has no effect. */
  refused(data: Uint8Array): void;
  progressed(progress: pb.Progress): void;
  /**
   * Called when a promise not to take over is applied. `isServing` is true if the primary was
   * serving when it asked for the promise.
   */
  promised(isServing: boolean): void;
  /** Called when an intent is applied: the entry that announces a swap of the witness's record. */
  intended(): void;
  /** A control entry of this cluster's log was applied. */
  changed(data: Uint8Array): void;
}

/**
 * The replicated state of a federation in one cluster. The primary accepts the requests of its own
 * log. A standby accepts the same ones, from copies of the primary's entries in its log.
 *
 * Invariant: at the same `sourceIndex` of an epoch, the digest, the queue and the store are equal
 * in all clusters.
 * Invariant: requests are applied by sequence number, and only up to `released`.
 * Invariant: applying an entry again after a commit in its middle only does the rest.
 */
export class FederatedState {
  /** Null while the cluster is in no federation. */
  stored: pb.Stored | null = null;
  readonly queue: RequestQueue;
  readonly #host: StateHost;
  #isUnsaved = false;

  constructor(host: StateHost) {
    this.#host = host;
    this.queue = new RequestQueue(host.backend);
  }

  /** Reads the records. Call it only if the feature is enabled. */
  load(): void {
    this.stored = readStored(this.#host.backend);
    if (this.stored !== null) this.queue.load();
  }

  /** Call when the feature is enabled or disabled. A restored database may have old records. */
  erase(): void {
    this.stored = null;
    eraseRecords(this.#host.backend);
  }

  /** Call before each commit of the database. */
  save(): void {
    if (!this.#isUnsaved || this.stored === null) return;
    this.#isUnsaved = false;
    writeStored(this.#host.backend, this.stored);
    this.queue.save();
  }

  /** The record that all clusters share. Undefined until this cluster has the federation's data. */
  get shared(): pb.Shared | undefined {
    return this.stored?.shared;
  }

  get epoch(): pb.Epoch | undefined {
    return this.shared?.epochs.at(-1);
  }

  get isPrimary(): boolean {
    return this.stored !== null && isPrimary(this.stored);
  }

  /** True if this cluster has lost its state, and the operator has not told it to follow. */
  get awaitsRejoin(): boolean {
    return this.shared === undefined && this.stored?.fence?.isRejoining === false;
  }

  /** Everything up to this sequence number is applied. */
  get appliedSequence(): number {
    const { first } = this.queue;
    return first === undefined ? (this.shared?.sequence ?? 0) : first.sequence - 1;
  }

  /** True while a complete seed waits to be installed. Later entries belong to the new database. */
  get isBlocked(): boolean {
    return this.stored?.seed?.position !== undefined;
  }

  /** Call if a complete seed turns out to be useless. Every member comes to the same result. */
  rejectSeed(): void {
    this.stored!.seed!.position = undefined;
    this.#isUnsaved = true;
  }

  *apply(index: number, term: number, data: Uint8Array, run: RunRequest): Sliced<void> {
    const kind = kindOf(data);
    if (kind === "control") {
      const { clusterId } = this.#host;
      yield* this.#control({ clusterId, index, term, checksum: 0 }, data, run);
      this.#isUnsaved = true;
      this.#host.changed(data);
    } else if (kind === "local" || this.stored === null) yield* run(data);
    else if (this.isPrimary) yield* this.#accept({ index, term, data }, run);
    else this.#host.refused(data);
  }

  *#control(position: Position, data: Uint8Array, run: RunRequest): Sliced<void> {
    const { epoch, change } = controlOf(data);
    const { stored, isPrimary } = this;
    // The standbys accept every control entry of the primary, even one that has no effect there.
    if (isPrimary) yield* this.#accept({ ...position, data }, run);
    if (change.case === "init") return yield* this.#init(position, change.value);
    // Promises and intents count in any epoch, because their proposer acts once they are applied.
    if (change.case === "promise") return this.#host.promised(change.value);
    if (change.case === "intent") return this.#host.intended();
    if (stored === null || epoch !== (this.epoch?.number ?? 0)) return;
    if (change.case === "begin") yield* this.#begin(position, change.value, run);
    else if (change.case === "hints") this.#rejoin(change.value.urls);
    else if (change.case === "fence") stored.fence ??= change.value;
    else if (isPrimary) return;
    else if (change.case === "mirror") yield* this.#mirror(change.value, run);
    else if (change.case === "difference") this.#differ(change.value);
    else if (change.case === "chunk") yield* this.#chunk(change.value);
    else if (change.case === "seed") {
      const { id, chunks } = change.value;
      if (stored.seed?.id === id && stored.seed.chunks === chunks) stored.seed = change.value;
    }
  }

  /** A cluster that has lost its state follows only at the operator's command. */
  #rejoin(urls: string[]): void {
    const stored = this.stored!;
    stored.hints = urls;
    if (stored.shared !== undefined || stored.fence === undefined) return;
    // If no seed ever comes, the fence's remedies are the only way to this cluster's own data.
    stored.fence = this.#host.hasData() ? { ...stored.fence, isRejoining: true } : undefined;
  }

  /** Ends the fence, as the operator has chosen a history. */
  #liftFence(): void {
    const { fence } = this.stored!;
    if (fence !== undefined && fence.lineage !== 0) leaveLineage(this.#host.backend, fence.lineage);
    this.stored!.fence = undefined;
  }

  *#init(start: Position, { site, lineage, ttlMinSeconds, epochId, fence }: pb.Init): Sliced<void> {
    const isOverride = lineage !== 0 && this.shared === undefined && this.stored?.id === site?.id;
    if (site === undefined || (this.stored !== null && !isOverride)) return;
    if (lineage === 0 && fence === undefined && this.#host.hasData()) return;
    if (isOverride) {
      yield* this.#dropSeed();
      this.#liftFence();
    }
    this.stored = { ...pb.createStored(), id: site.id, name: site.name, fence };
    if (lineage === 0) return;
    const epoch = {
      ...pb.createEpoch(),
      id: epochId,
      number: 1,
      primary: site.id,
      start,
      ttlMinSeconds,
    };
    const sourceIndex = start.index;
    this.stored.shared = {
      ...pb.createShared(),
      lineage,
      epochs: [epoch],
      sites: [site],
      sourceIndex,
    };
    beginHistory(this.stored.shared);
  }

  *#mirror({ after, position, entries, revision }: pb.Mirror, run: RunRequest): Sliced<void> {
    const stored = this.stored!;
    const { shared, cursor } = stored;
    const isNext = after?.clusterId === cursor?.clusterId && after?.index === cursor?.index;
    if (shared === undefined || cursor === undefined || !isNext) return;
    for (const entry of entries) {
      if (shared.ended) break;
      if (entry.type !== EntryType.normal || kindOf(entry.data) === "local") continue;
      yield* this.#accept(entry, run);
      yield;
    }
    stored.cursor = position;
    // After the end of its epoch, the old primary may have bumped its revision.
    if (revision !== 0 && !shared.ended) this.#compareRevision(revision);
  }

  /** Another program may have written to this cluster's directories, or to the primary's. */
  #compareRevision(theirs: number): void {
    const stored = this.stored!;
    const own = this.#host.revision();
    if (own === theirs) return void (stored.agreedRevision = own);
    const cause = `this standby had revision ${own} where the primary had revision ${theirs}`;
    this.#differ({ cause, afterRevision: stored.agreedRevision || 1, isRejoining: false });
  }

  #differ(difference: pb.Difference): void {
    if (difference.isRejoining) this.stored!.difference = difference;
    else this.stored!.difference ??= difference;
  }

  /** Takes an entry of the primary's log, and applies all that is released. */
  *#accept(entry: Omit<Entry, "type">, run: RunRequest): Sliced<void> {
    const shared = this.shared!;
    const { index, data } = entry;
    if (index > shared.sourceIndex) {
      const { sequence, released } = shared;
      assert(!shared.ended, "federation: an epoch accepts an entry after its end");
      noteEntry(shared, entry, this.#host.revision());
      if (kindOf(data) === "control") this.#change(shared, controlOf(data));
      else this.#enqueue(shared, data);
      if (shared.sequence > sequence) extendDigest(shared, data);
      assert(released <= shared.released, "federation: a released request waits again");
      assert(shared.released <= shared.sequence, "federation: an unknown request is released");
      shared.sourceIndex = index;
      this.#isUnsaved = true;
    }
    yield* this.#drain(shared, run);
  }

  #enqueue(shared: pb.Shared, data: Uint8Array): void {
    const waits = shared.state !== SynchronousState.OFF;
    shared.sequence += 1;
    // A request that waits must not keep a whole message or a slab of proposals alive.
    this.queue.push({ sequence: shared.sequence, data: waits ? copyOf(data) : data });
    if (!waits) shared.released = shared.sequence;
  }

  /** Applies all queued requests. The primary may have acknowledged any that a standby has. */
  *releaseAll(run: RunRequest): Sliced<void> {
    const shared = this.shared!;
    shared.released = shared.sequence;
    yield* this.#drain(shared, run);
  }

  *#drain(shared: pb.Shared, run: RunRequest): Sliced<void> {
    const { queue } = this;
    const isDue = (): boolean => queue.size > 0 && queue.first!.sequence <= shared.released;
    while (isDue()) {
      this.#host.applying(queue.first!.data);
      yield* run(queue.first!.data);
      queue.shift();
      this.#isUnsaved = true;
      if (isDue()) yield;
    }
    const waits = shared.state !== SynchronousState.OFF;
    assert(waits || queue.size === 0, "federation: a request waits for no standby");
  }

  #change(shared: pb.Shared, { epoch, change }: Control): void {
    if (epoch !== epochOf(shared).number) return;
    switch (change.case) {
      case "forwarded":
        for (const request of change.value.requests) this.#enqueue(shared, request);
        return;
      case "progress":
        rules.acknowledge(shared, change.value);
        return this.#host.progressed(change.value);
      case "step":
        return rules.takeStep(shared, change.value);
      case "end":
        shared.ended = true;
        shared.successor = change.value.successor;
        return;
      case "begin":
        // The primary promotes itself, so the rest of its log belongs to the next epoch.
        shared.ended = change.value.primary === epochOf(shared).primary;
        return;
      default:
        return this.#reconfigure(shared, change);
    }
  }

  #reconfigure(shared: pb.Shared, change: Change): void {
    const rosterText = (): string => JSON.stringify(rules.rosterOf(shared));
    const before = rosterText();
    switch (change.case) {
      case "join":
        rules.join(shared, change.value);
        break;
      case "remove":
        // A removal that arrives late must not hit the next cluster of that name.
        if (rules.findSite(shared, change.value.name)?.id !== change.value.id) return;
        if (rules.removalProblem(shared, change.value.name) !== null) return;
        rules.remove(shared, change.value.name);
        break;
      case "configure":
        rules.configure(shared, change.value);
        break;
      default:
        return;
    }
    // These changes outlast the epoch, so a standby that lacks one of them cannot continue in the
    // next epoch.
    shared.sequence += 1;
    if (rosterText() !== before) shared.rosterSequence = shared.sequence;
  }

  /** Promotes this cluster, or follows another one's promotion. */
  *#begin(position: Position, given: pb.Epoch, run: RunRequest): Sliced<void> {
    const stored = this.stored!;
    const { shared } = stored;
    const isOwn = given.primary === stored.id;
    if (shared === undefined || given.number <= epochOf(shared).number) return;
    if (!isOwn && (given.start === undefined || !continuesWith(shared, given))) return;
    // Each epoch that this cluster has missed may have bumped the revision too.
    const bump = given.lossless ? 0 : REVISION_BUMP * (given.number - epochOf(shared).number);
    if (bump > REVISION_MAX - this.#host.revision()) return;
    yield* this.#dropSeed();
    yield* this.releaseAll(run);
    const previous = epochOf(shared);
    const point = {
      start: position,
      previousId: previous.id,
      digest: shared.digest,
      previousNumber: previous.number,
      previousPrimary: previous.primary,
      sequence: shared.sequence,
      revision: this.#host.revision(),
    };
    const epoch = isOwn ? { ...given, ...point } : given;
    assert(this.queue.size === 0, "federation: a request outlasts its epoch");
    // The replay of a backup may stop at an earlier revision.
    assert(point.revision <= epoch.revision, "federation: a standby is ahead of its new epoch");
    if (bump > 0) this.#host.bump(bump);
    this.#host.clearCheckpoints();
    rules.beginEpoch(shared, epoch);
    // A primary raises the alarm if its members still differ, and its standbys compare revisions.
    if (isOwn) stored.difference = undefined;
    if (isOwn) this.#liftFence();
    else stored.fence = undefined;
    stored.cursor = epoch.start;
  }

  *#chunk({ seed: id, index, data }: pb.Chunk): Sliced<void> {
    const stored = this.stored!;
    if (index === 0) {
      yield* this.#dropSeed();
      stored.seed = { ...pb.createSeed(), id };
    }
    if (stored.seed?.id !== id || stored.seed.chunks !== index) return;
    writeEntry(this.#host.backend, chunkPlace(index), data);
    stored.seed.chunks += 1;
  }

  *#dropSeed(): Sliced<void> {
    const stored = this.stored!;
    while (stored.seed !== undefined && stored.seed.chunks > 0) {
      stored.seed.chunks -= 1;
      deleteEntry(this.#host.backend, chunkPlace(stored.seed.chunks));
      this.#isUnsaved = true;
      yield;
    }
    stored.seed = undefined;
  }
}

/** True for the record of a primary that has not stepped down. */
export function isPrimary({ id, shared }: pb.Stored): boolean {
  return shared?.ended === false && epochOf(shared).primary === id;
}

/** True for the entry with which a primary steps down. */
export function isEnd({ type, data }: Pick<Entry, "type" | "data">): boolean {
  if (type !== EntryType.normal || data.length > END_BYTES_MAX) return false;
  return kindOf(data) === "control" && controlOf(data).change.case === "end";
}

interface Control {
  readonly epoch: number;
  readonly change: Change;
}

/** @throws Error if the entry needs a newer binary. The member must then stop. */
function controlOf(data: Uint8Array): Control {
  const payload = fieldOf(data, RequestField.federation);
  const { epoch, change } = pb.decodeControl(payload, 0, payload.length);
  if (change !== undefined) return { epoch, change };
  throw new Error("the log has a federation entry that needs a newer version of Skein");
}
