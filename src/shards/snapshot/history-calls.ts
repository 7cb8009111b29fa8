// Snapshot and HashKV of a sharded cluster. Both read the history of all groups at one revision.

import { crc32c, crc32cUpdate } from "../../base/crc32c.ts";
import { joinBytes, newSpan } from "../../base/span.ts";
import type { Digest } from "../../platform/crypto.ts";
import type { StepOutcome } from "../../platform/sched/scheduler.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { AnswerStatus } from "../../proto/gen/shardpb.ts";
import * as skein from "../../proto/gen/skeinpb.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import type { Handler } from "../../rpc/call.ts";
import { type CallId, Code } from "../../rpc/rpc.ts";
import { positionOf } from "../../service/changes/change-streams.ts";
import { CallQueue } from "../../service/maintenance/call-queue.ts";
import { SNAPSHOT_CHUNK_BYTES } from "../../service/maintenance/snapshot-streams.ts";
import { SNAPSHOT_IDLE_MAX_MS } from "../../service/maintenance/snapshot-streams.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import { revisionError } from "../../service/range/range-messages.ts";
import { KEY_BUCKET_NAME } from "../../state/mvcc/store/revision-key.ts";
import { VIEW_PROGRESS_BYTES } from "../../state/mvcc/store/store.ts";
import { Failure, type Flow, type Flows } from "../api/flows.ts";
import type { GroupClient } from "../api/group-client.ts";
import { addToKeyHash } from "../changes/key-hash.ts";
import type { ShardNode } from "../node/shard-node.ts";
import type { Ledger } from "../protocol/ledger.ts";
import { CallFailure, groupIsDown, wireErrorOf } from "./call-failure.ts";
import { DatabaseStream, metaPages, revisionKeyOf } from "./database-stream.ts";
import { holdHistory } from "./history-hold.ts";
import { MergedHistory, type HistorySource, keyOf } from "./history.ts";

/** Calls of each kind that run at once. Each holds up to some 20 MB; the others wait. */
const CALLS_MAX = 2;
/** Changes that one step of a hash takes: about half a millisecond. */
const STEP_CHANGES = 500;

export interface HistoryCallsOptions {
  readonly host: KeySpaceHost;
  readonly ledger: Ledger;
  readonly flows: Flows;
  readonly client: GroupClient;
  readonly node: () => ShardNode;
}

/** One call. Compaction is held back on all members from `hold` until `release`. */
class HistoryCall {
  readonly id: CallId;
  /** Ends the wait for the client. */
  onWritable = (): void => {};
  /** Ends the hold. */
  release = (): void => {};
  #isCancelled = false;
  readonly #options: HistoryCallsOptions;

  constructor(options: HistoryCallsOptions, id: CallId) {
    this.#options = options;
    this.id = id;
  }

  /** Returns the history up to `last`, with the present compaction point. */
  hold(last: number): HistorySource {
    const { host, ledger, flows, client, node } = this.#options;
    const { electionTimeoutMs } = host.config;
    const { compactRevision } = host.store;
    const groups = ledger.routing.all;
    this.release = holdHistory(host, node().link, groups);
    const failIfCancelled = (): void => this.#failIfCancelled();
    const fetch: HistorySource["fetch"] = function* (group, value) {
      const untilMs = flows.nowMs + proposalTimeoutMs(electionTimeoutMs);
      const answer = yield* client.query(group, { case: "history", value }, untilMs);
      failIfCancelled();
      if (answer?.status === AnswerStatus.DONE) return answer;
      if (answer === null) throw groupIsDown(group);
      const message = `skein: group ${group} was compacted while it was read; try again`;
      throw new CallFailure({ code: Code.unavailable, message });
    };
    return { groups, compactRevision, last, fetch };
  }

  cancel(): void {
    this.#isCancelled = true;
    this.onWritable();
  }

  /** Waits for a time slice of background work. */
  *pause(): Flow<void> {
    const { host, flows } = this.#options;
    yield* flows.wait(Infinity, (done) => {
      const step = (): StepOutcome => {
        done(null);
        return "done";
      };
      host.service.scheduler.add({ step });
    });
    this.#failIfCancelled();
  }

  /** Waits until the client has taken what was sent. Returns false at `untilMs`. */
  *drain(untilMs: number): Flow<boolean> {
    this.#failIfCancelled();
    const isWritable = yield* this.#options.flows.wait<true>(untilMs, (done) => {
      this.onWritable = () => done(true);
    });
    this.#failIfCancelled();
    return isWritable === true;
  }

  #failIfCancelled(): void {
    if (this.#isCancelled) throw new Failure("stopped");
  }
}

/** As in etcd, these calls use this member's revision, and so need no leader. */
export class HistoryCalls {
  readonly snapshot: Handler;
  /** Changes.Snapshot, which sends its position first. */
  readonly seed: Handler;
  readonly keyHash: Handler;
  readonly hashKv: Handler;
  /** No member has the whole database, so this is HashKV of the newest revision. */
  readonly hash: Handler;
  readonly #options: HistoryCallsOptions;

  constructor(options: HistoryCallsOptions) {
    this.#options = options;
    this.snapshot = this.#handler(pb.decodeSnapshotRequest, (call) => this.#snapshot(call, false));
    this.seed = this.#handler(skein.decodeSeedRequest, (call) => this.#snapshot(call, true));
    this.keyHash = this.#handler(pb.decodeHashRequest, (call) => this.#keyHash(call));
    this.hashKv = this.#handler(pb.decodeHashKVRequest, (call, { revision }) => {
      return this.#hashKv(call, revision, pb.encodeHashKVResponseToBytes);
    });
    this.hash = this.#handler(pb.decodeHashRequest, (call) => {
      return this.#hashKv(call, 0, pb.encodeHashResponseToBytes);
    });
  }

  #handler<Request>(
    decode: (bytes: Uint8Array, start: number, end: number) => Request,
    run: (call: HistoryCall, request: Request) => Flow<void>,
  ): Handler {
    const { host, flows } = this.#options;
    const queue = new CallQueue(CALLS_MAX);
    const calls = new Map<CallId, HistoryCall>();
    const begin = (call: HistoryCall, request: Request): (() => void) | null => {
      const flow = function* (): Flow<void> {
        yield* call.pause();
        yield* run(call, request);
      };
      flows.run(flow(), (outcome) => {
        call.release();
        if (calls.delete(call.id) && outcome instanceof Failure) {
          const error = wireErrorOf(outcome);
          host.service.sink.finish(call.id, error.code, error.message);
        }
        queue.finished(call.id);
      });
      // After `stop` the flow ends at once.
      return calls.has(call.id) ? () => call.cancel() : null;
    };
    return {
      request: (callId, bytes, start, end) => {
        const request = decode(bytes, start, end);
        const call = new HistoryCall(this.#options, callId);
        calls.set(callId, call);
        queue.add(callId, () => begin(call, request));
      },
      writable: (callId) => calls.get(callId)?.onWritable(),
      cancel: (callId) => {
        calls.delete(callId);
        queue.cancel(callId);
      },
    };
  }

  /**
   * The file begins with its size and its root page, so the history is read twice: once to measure
   * it, and once to send it. That needs no disk space, of which a member has only its share.
   */
  *#snapshot(call: HistoryCall, sendsPosition: boolean): Flow<void> {
    const { host } = this.#options;
    const { backend, committer } = host.storage;
    while (committer.hasPartialEntry) yield* call.pause();
    // The commit writes the consistent index and its term, from which etcd tells the version.
    committer.commit();
    const control = backend.openRoot();
    try {
      const source = call.hold(host.store.currentRevision);
      const seed = seedOf(host);
      const meta = yield* new DatabaseStream(() => call.pause()).write(
        control,
        new MergedHistory(source),
      );
      const sender = new SnapshotSender(host, call, meta.endPage * meta.pageBytes);
      if (sendsPosition) sender.begin(seed);
      yield* sender.send(metaPages(meta));
      const stream = new DatabaseStream((pages) => sender.send(pages));
      const { endPage, rootPage } = yield* stream.write(control, new MergedHistory(source));
      if (endPage !== meta.endPage || rootPage !== meta.rootPage) throw replicasDiffer();
      sender.finish();
    } finally {
      control.close();
    }
  }

  *#keyHash(call: HistoryCall): Flow<void> {
    const { store, service } = this.#options.host;
    const { currentRevision: hashRevision, compactRevision } = store;
    // The groups need not send the values that have been replaced.
    const source = { ...call.hold(hashRevision), compactRevision: hashRevision };
    const history = new MergedHistory(source);
    let hash = 0;
    for (let count = 1, change; (change = yield* history.next()) !== null; count += 1) {
      if (count % STEP_CHANGES === 0) yield* call.pause();
      if (change.isCurrent) hash = addToKeyHash(hash, newSpan(change.value));
    }
    const header = service.header.toObject(store.currentRevision);
    const reply = pb.encodeHashKVResponseToBytes({ header, hash, hashRevision, compactRevision });
    service.sink.reply(call.id, reply, 0, reply.length);
  }

  /**
   * etcd's rule: of the compacted history, only what is current at `revision` counts. If no key
   * exists there, everything counts that the last compaction has left.
   */
  *#hashKv(
    call: HistoryCall,
    wanted: number,
    encode: (response: pb.HashKVResponse) => Uint8Array,
  ): Flow<void> {
    const { store } = this.#options.host;
    const { header, sink } = this.#options.host.service;
    const hashRevision = wanted === 0 ? store.currentRevision : wanted;
    const error = wanted < 0 ? null : store.checkRevision(hashRevision);
    if (error !== null) throw new CallFailure(revisionError(error));
    const source = call.hold(hashRevision);
    const { compactRevision } = source;
    const history = new MergedHistory(source);
    let ofAll = crc32c(KEY_BUCKET_NAME);
    let ofCurrent = ofAll;
    let hasKeys = false;
    for (let count = 1, change; (change = yield* history.next()) !== null; count += 1) {
      const { revision, isTombstone, isCurrent, value } = change;
      if (count % STEP_CHANGES === 0) yield* call.pause();
      if (revision === compactRevision && isTombstone) continue;
      const pair = joinBytes([revisionKeyOf(change), value]);
      hasKeys ||= isCurrent && keyOf(value).length > 0;
      if (!hasKeys) ofAll = crc32cUpdate(ofAll, pair, 0, pair.length);
      if (!isCurrent && revision <= compactRevision) continue;
      ofCurrent = crc32cUpdate(ofCurrent, pair, 0, pair.length);
    }
    const reply = encode({
      header: header.toObject(store.currentRevision),
      hashRevision,
      compactRevision,
      hash: hasKeys ? ofCurrent : ofAll,
    });
    sink.reply(call.id, reply, 0, reply.length);
  }
}

/** Sends a file in etcd's messages as fast as the client takes them, and then its SHA-256. */
class SnapshotSender {
  readonly #host: KeySpaceHost;
  readonly #call: HistoryCall;
  readonly #digest: Digest;
  #remainingBytes: number;
  /** Bytes that do not fill a message yet. */
  #rest: Uint8Array = new Uint8Array(0);
  /** A slow client may not hold back compaction for ever: see VIEW_PROGRESS_BYTES. */
  #progress = { bytes: 0, waitedMs: 0 };

  constructor(host: KeySpaceHost, call: HistoryCall, totalBytes: number) {
    this.#host = host;
    this.#call = call;
    this.#digest = host.platform.crypto.newSha256();
    this.#remainingBytes = totalBytes;
  }

  begin(seed: skein.SeedResponse): void {
    const message = skein.encodeSeedResponseToBytes({
      ...seed,
      remainingBytes: this.#remainingBytes,
    });
    this.#host.service.sink.send(this.#call.id, message, 0, message.length);
  }

  *send(pages: readonly Uint8Array[]): Flow<void> {
    let rest = joinBytes([this.#rest, ...pages]);
    if (rest.length > this.#remainingBytes) throw replicasDiffer();
    while (rest.length > 0 && rest.length >= Math.min(SNAPSHOT_CHUNK_BYTES, this.#remainingBytes)) {
      const blob = rest.subarray(0, SNAPSHOT_CHUNK_BYTES);
      rest = rest.subarray(blob.length);
      this.#digest.update(blob);
      this.#remainingBytes -= blob.length;
      this.#progress.bytes += blob.length;
      if (this.#progress.bytes >= VIEW_PROGRESS_BYTES) this.#progress = { bytes: 0, waitedMs: 0 };
      if (!this.#sendBlob(blob)) yield* this.#drain();
    }
    this.#rest = rest;
    yield* this.#call.pause();
  }

  finish(): void {
    this.#sendBlob(this.#digest.finish());
    this.#host.service.sink.finish(this.#call.id, Code.ok, "");
  }

  *#drain(): Flow<void> {
    const { clock } = this.#host.platform;
    const sinceMs = clock.monotonicMs();
    if (!(yield* this.#call.drain(sinceMs + SNAPSHOT_IDLE_MAX_MS - this.#progress.waitedMs))) {
      const message = "skein: the snapshot was given up, nobody read it for 30 s";
      throw new CallFailure({ code: Code.aborted, message });
    }
    this.#progress.waitedMs += clock.monotonicMs() - sinceMs;
  }

  #sendBlob(blob: Uint8Array): boolean {
    const { sink } = this.#host.service;
    const message = pb.encodeSnapshotResponseToBytes({
      ...pb.createSnapshotResponse(),
      blob,
      remainingBytes: this.#remainingBytes,
      version: this.#host.storage.versionText,
    });
    return sink.send(this.#call.id, message, 0, message.length);
  }
}

/** The first message of Changes.Snapshot for the present state, without the size. */
function seedOf({ service, store, clusterId, platform }: KeySpaceHost): skein.SeedResponse {
  return {
    ...skein.createSeedResponse(),
    header: service.header.toObject(store.currentRevision),
    position: positionOf(clusterId, service.log.last()),
    timeMs: Math.ceil(platform.clock.wallMs()),
    isSharded: true,
  };
}

function replicasDiffer(): CallFailure {
  const message = "skein: the replicas of a group have different histories; use another member";
  return new CallFailure({ code: Code.dataLoss, message });
}
