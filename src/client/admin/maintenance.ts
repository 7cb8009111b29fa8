import {
  AlarmRequestAlarmAction,
  AlarmType,
  createResponseHeader,
  decodeAlarmResponse,
  decodeDowngradeResponse,
  DowngradeRequestDowngradeAction,
  encodeDowngradeRequestToBytes,
  decodeHashKVResponse,
  decodeHashResponse,
  decodeSnapshotResponse,
  decodeMoveLeaderResponse,
  decodeStatusResponse,
  encodeAlarmRequestToBytes,
  encodeDefragmentRequestToBytes,
  encodeHashKVRequestToBytes,
  encodeHashRequestToBytes,
  encodeSnapshotRequestToBytes,
  encodeMoveLeaderRequestToBytes,
  encodeStatusRequestToBytes,
} from "../../proto/gen/etcdserverpb.ts";
import { id64, integer, oneOf, string } from "../arguments.ts";
import { withJson } from "../json.ts";
import type { CallOptions } from "../transport/channel.ts";
import { METHODS } from "../transport/method.ts";
import type { Rpc } from "../transport/rpc.ts";
import type {
  AlarmMember,
  AlarmResult,
  DowngradeAction,
  DowngradeResult,
  HashKvResult,
  HashResult,
  Id,
  MoveLeaderResult,
  SnapshotPiece,
  StatusResult,
} from "../types.ts";

/**
 * The Maintenance API. Calls go round-robin; to address one member, use a client with only that
 * endpoint.
 */
export class Maintenance {
  #rpc: Rpc;

  constructor(rpc: Rpc) {
    this.#rpc = rpc;
  }

  /** Version, sizes and raft position of the member that answers. */
  async status(options: CallOptions = {}): Promise<StatusResult> {
    const request = encodeStatusRequestToBytes({});
    const reply = await this.#rpc.unary(METHODS.status, request, options);
    const response = decodeStatusResponse(reply, 0, reply.length);
    response.header ??= createResponseHeader();
    return withJson(response as StatusResult);
  }

  /** Hash of the history up to `revision` (0: all), to compare members with. */
  async hashKv(options: { readonly revision?: number } & CallOptions = {}): Promise<HashKvResult> {
    const request = encodeHashKVRequestToBytes({
      revision: integer(options.revision ?? 0, "revision"),
    });
    const reply = await this.#rpc.unary(METHODS.hashKv, request, options);
    const response = decodeHashKVResponse(reply, 0, reply.length);
    response.header ??= createResponseHeader();
    return withJson(response as HashKvResult);
  }

  /**
   * Streams a database snapshot. The last chunk is the SHA-256 of the others. Concatenated, the
   * chunks form a file for `etcdutl snapshot restore`.
   */
  async *snapshot(options: CallOptions = {}): AsyncGenerator<SnapshotPiece, void, undefined> {
    const request = encodeSnapshotRequestToBytes({});
    for await (const message of this.#rpc.stream(METHODS.snapshot, request, options)) {
      yield decodeSnapshotResponse(message, 0, message.length);
    }
  }

  /** Hashes the member's entire database. To compare members, use `hashKv`. */
  async hash(options: CallOptions = {}): Promise<HashResult> {
    const reply = await this.#rpc.unary(METHODS.hash, encodeHashRequestToBytes({}), options);
    const response = decodeHashResponse(reply, 0, reply.length);
    response.header ??= createResponseHeader();
    return withJson(response as HashResult);
  }

  /**
   * Shrinks the member's database file, which may take minutes. An etcd member blocks requests
   * meanwhile; a Skein member does not.
   */
  async defragment(options: CallOptions = {}): Promise<void> {
    const request = encodeDefragmentRequestToBytes({});
    await this.#rpc.unary(METHODS.defragment, request, options);
  }

  /** Transfers leadership to another voter. The call must reach the current leader. */
  async moveLeader(targetId: Id, options: CallOptions = {}): Promise<MoveLeaderResult> {
    const request = encodeMoveLeaderRequestToBytes({ targetID: id64(targetId, "targetId") });
    const reply = await this.#rpc.unary(METHODS.moveLeader, request, options);
    return withJson(decodeMoveLeaderResponse(reply, 0, reply.length));
  }

  /**
   * Validates, enables or cancels a downgrade of the cluster. `version`, such as `3.6`, must be one
   * minor version below the cluster version; `cancel` needs none.
   */
  async downgrade(
    action: DowngradeAction,
    version = "",
    options: CallOptions = {},
  ): Promise<DowngradeResult> {
    const { VALIDATE, ENABLE, CANCEL } = DowngradeRequestDowngradeAction;
    const code = oneOf({ validate: VALIDATE, enable: ENABLE, cancel: CANCEL }, action, "action");
    const request = encodeDowngradeRequestToBytes({
      action: code,
      version: string(version, "version"),
    });
    const reply = await this.#rpc.unary(METHODS.downgrade, request, options);
    const response = decodeDowngradeResponse(reply, 0, reply.length);
    return withJson({
      header: response.header ?? createResponseHeader(),
      version: response.version,
    });
  }

  /** Alarms that are raised. */
  async alarmList(options: CallOptions = {}): Promise<AlarmResult> {
    const action = AlarmRequestAlarmAction.GET;
    const request = encodeAlarmRequestToBytes({ action, memberID: 0n, alarm: AlarmType.NONE });
    const reply = await this.#rpc.unary(METHODS.alarm, request, options);
    const response = decodeAlarmResponse(reply, 0, reply.length);
    response.header ??= createResponseHeader();
    return withJson(response as AlarmResult);
  }

  /**
   * Clears one alarm of one member, or all alarms if both fields are 0. Returns the cleared alarms.
   */
  async alarmDisarm(
    which: { readonly memberID: Id; readonly alarm: number },
    options: CallOptions = {},
  ): Promise<AlarmResult> {
    const memberID = id64(which.memberID, "memberID");
    const alarm = integer(which.alarm, "alarm");
    if (memberID === 0n && alarm === AlarmType.NONE) return this.#disarmAll(options);
    const action = AlarmRequestAlarmAction.DEACTIVATE;
    const request = encodeAlarmRequestToBytes({ action, memberID, alarm });
    const reply = await this.#rpc.unary(METHODS.alarmDisarm, request, options);
    const response = decodeAlarmResponse(reply, 0, reply.length);
    response.header ??= createResponseHeader();
    return withJson(response as AlarmResult);
  }

  /** The server only clears exact matches, so the client lists the alarms and clears each. */
  async #disarmAll(options: CallOptions): Promise<AlarmResult> {
    const { alarms } = await this.alarmList(options);
    const cleared: AlarmMember[] = [];
    for (const each of alarms) {
      // An alarm without a type could recurse into this method.
      if (each.alarm === AlarmType.NONE) continue;
      cleared.push(...(await this.alarmDisarm(each, options)).alarms);
    }
    return { header: undefined, alarms: cleared };
  }
}
