import { RequestField } from "../../proto/log-request.ts";
import { type Alarm, alarmName, AlarmType, type Alarms } from "../../state/membership/alarms.ts";
import {
  EMULATED_VERSION,
  reportedStorageVersion,
} from "../../state/membership/emulated-version.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import {
  createHashKVResponse,
  createStatusResponse,
  decodeAlarmRequest,
  decodeHashKVRequest,
  decodeStatusRequest,
  encodeHashKVResponseToBytes,
  encodeStatusResponseToBytes,
  type ResponseHeader,
  type StatusResponse,
} from "../../proto/gen/etcdserverpb.ts";
import type { ClusterConsensus } from "../consensus.ts";
import { type WireError, WIRE_ERRORS } from "../../rpc/errors.ts";
import type { Proposer } from "../propose/proposer.ts";
import { revisionError } from "../range/range-messages.ts";
import type { ReplySink, CallId } from "../../rpc/rpc.ts";
import type { Dispatcher } from "../../rpc/dispatcher.ts";
import { refusalText } from "../../rpc/refusal.ts";
import { CallQueue, HASHES_MAX } from "./call-queue.ts";
import { Downgrades, type DowngradesOptions } from "./downgrades.ts";
import type { HashResult, KvHash, KvHashes } from "./kv-hashes.ts";

/** What the Maintenance service answers from. */
export interface MaintenanceOptions extends Pick<DowngradesOptions, "membership" | "reads"> {
  readonly store: KvStore;
  readonly consensus: ClusterConsensus;
  readonly proposer: Proposer;
  readonly alarms: Alarms;
  readonly dispatcher: Pick<Dispatcher, "refusals">;
  readonly hashes: KvHashes;
  readonly sink: ReplySink;
  readonly header: (revision: number) => ResponseHeader;
  /** True while this member is a learner. */
  readonly isLearner: () => boolean;
  /** See `KeyStorage.missingShare`. */
  readonly missingShare: () => string | null;
  /** As stored in the database; empty if it has none. */
  readonly storageVersion: () => string;
  readonly backend: { readonly sizeBytes: number; readonly sizeInUseBytes: number };
  /** As configured; negative for none. */
  readonly quotaBytes: number;
}

/**
 * Status, Alarm and HashKV of the Maintenance service; its other methods have classes of their own.
 */
export class MaintenanceService {
  /** The handler of the Downgrade RPC. */
  readonly downgrade: Downgrades["request"];
  readonly #options: MaintenanceOptions;
  /** HashKV calls. */
  readonly #calls = new CallQueue(HASHES_MAX);

  constructor(options: MaintenanceOptions) {
    this.#options = options;
    const header = (): ResponseHeader => options.header(options.store.currentRevision);
    const downgrades = new Downgrades({
      membership: options.membership,
      consensus: options.consensus,
      reads: options.reads,
      proposer: options.proposer,
      sink: options.sink,
      header,
    });
    this.downgrade = downgrades.request.bind(downgrades);
  }

  /** What this member knows of itself. */
  status(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    decodeStatusRequest(bytes, start, end);
    this.#reply(callId, encodeStatusResponseToBytes(this.own()));
  }

  /** The response of Status. */
  own(): StatusResponse {
    const { store, consensus, backend, quotaBytes, header } = this.#options;
    const { clusterVersion, downgradeTarget } = this.#options.membership;
    const status = consensus.status();
    const response = createStatusResponse();
    response.header = header(store.currentRevision);
    response.version = EMULATED_VERSION;
    response.dbSize = backend.sizeBytes;
    response.leader = status.leader;
    response.raftIndex = status.commitIndex;
    response.raftTerm = status.term;
    response.raftAppliedIndex = status.appliedIndex;
    response.errors = this.#problems(status.leader);
    response.dbSizeInUse = backend.sizeInUseBytes;
    response.storageVersion = reportedStorageVersion(
      clusterVersion,
      this.#options.storageVersion(),
    );
    response.dbSizeQuota = quotaBytes;
    response.isLearner = this.#options.isLearner();
    response.downgradeInfo = {
      enabled: downgradeTarget !== null,
      targetVersion: downgradeTarget ?? "",
    };
    return response;
  }

  /** Alarm: read and changed through the log, as etcd does. */
  alarm(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    decodeAlarmRequest(bytes, start, end);
    this.#options.proposer.propose(RequestField.alarm, bytes, { start, end }, callId);
  }

  hashKv(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { revision } = decodeHashKVRequest(bytes, start, end);
    const done = (result: HashResult): void => {
      this.#calls.finished(callId);
      if (result === "damaged") this.#fail(callId, WIRE_ERRORS.damaged);
      else if (typeof result === "string") this.#fail(callId, revisionError(result));
      else this.#replyHash(callId, result);
    };
    this.#calls.add(callId, () => this.#options.hashes.at(revision, done));
  }

  /** Stops the work of a cancelled call. */
  cancel(callId: CallId): void {
    this.#calls.cancel(callId);
  }

  #replyHash(callId: CallId, result: KvHash): void {
    const response = createHashKVResponse();
    response.header = this.#options.header(this.#options.store.currentRevision);
    response.hash = result.hash;
    response.compactRevision = result.compactRevision;
    response.hashRevision = result.hashRevision;
    this.#reply(callId, encodeHashKVResponseToBytes(response));
  }

  #problems(leader: bigint): string[] {
    const { alarms, dispatcher } = this.#options;
    const raised = [
      ...alarms.list(AlarmType.none).map(alarmText),
      ...dispatcher.refusals().map(refusalText),
    ];
    // The member serves, but a rollout that waits for `skeinctl endpoint health` must not go on.
    const missing = this.#options.missingShare();
    if (missing !== null) raised.push(`JOINING: ${missing}`);
    return leader === 0n ? [WIRE_ERRORS.noLeader.message, ...raised] : raised;
  }

  #reply(callId: CallId, message: Uint8Array): void {
    this.#options.sink.reply(callId, message, 0, message.length);
  }

  #fail(callId: CallId, error: WireError): void {
    this.#options.sink.finish(callId, error.code, error.message);
  }
}

/** An alarm in protobuf's text format, where zeros are left out. */
function alarmText({ memberId, type }: Alarm): string {
  return `${memberId === 0n ? "" : `memberID:${memberId} `}alarm:${alarmName(type)}`;
}
