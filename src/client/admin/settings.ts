import { createResponseHeader } from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/skeinpb.ts";
import type { KeyRange } from "./auth.ts";
import { withJson } from "../json.ts";
import { selectKeys } from "../keys.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { Policy } from "../transport/method.ts";
import type { Rpc } from "../transport/rpc.ts";
import type { ResponseHeader } from "../types.ts";
import { callOptionsOf, checkOptions, SELECTOR_OPTIONS } from "../transport/options.ts";

/** Users with `role` may not delete `key`, or the keys in [key, rangeEnd). */
export interface DeleteDenial {
  readonly role: string;
  readonly key: Uint8Array;
  /** Empty for a single key; `\0` for all keys from `key` on. */
  readonly rangeEnd: Uint8Array;
}

/** The result of a change to the settings. */
export interface SettingsChangeResult {
  readonly header: ResponseHeader;
}

/** The cluster's settings. Both lists are empty by default. */
export interface SettingsResult extends SettingsChangeResult {
  readonly features: readonly string[];
  /** In the order in which they were added. */
  readonly deleteDenials: readonly DeleteDenial[];
  /** True if the member that has answered encrypts its files. Each member decides that itself. */
  readonly isMemberEncrypted: boolean;
  /** The hexadecimal id of the cluster from whose backup that member was restored; else empty. */
  readonly restoredFrom: string;
}

/** What one member reports. Both lists are empty for etcd and for an unreachable member. */
export interface MemberFeatures {
  readonly id: bigint;
  readonly name: string;
  readonly reachable: boolean;
  /** The features that the member's binary supports. */
  readonly capabilities: readonly string[];
  /** The features that are enabled in the state that the member has applied. */
  readonly enabled: readonly string[];
  /** True until etcd could open the data directory of the member, even after a crash. */
  readonly keepsEtcdOut: boolean;
}

/**
 * Skein's own replicated settings. While authentication is enabled, all methods require the root
 * role. They reject with `EtcdError`; an etcd server answers `Unimplemented`.
 */
export class Settings {
  readonly #rpc: Rpc;

  constructor(rpc: Rpc) {
    this.#rpc = rpc;
  }

  /** Reads the settings. A `serializable` read needs no quorum, and may be stale. */
  async get(
    options: CallOptions & { readonly serializable?: boolean } = {},
  ): Promise<SettingsResult> {
    const request = pb.encodeGetRequestToBytes({ serializable: options.serializable ?? false });
    const reply = await this.#call(
      "Get",
      "read",
      request,
      callOptionsOf(options, { serializable: "boolean" }),
    );
    const { header, settings, isMemberEncrypted, restoredFrom } = pb.decodeGetResponse(
      reply,
      0,
      reply.length,
    );
    return withJson({
      header: header ?? createResponseHeader(),
      ...(settings ?? pb.createClusterSettings()),
      isMemberEncrypted,
      restoredFrom,
    });
  }

  /** Asks every member which features it supports and has enabled. */
  async memberFeatures(options: CallOptions = {}): Promise<readonly MemberFeatures[]> {
    const reply = await this.#call("MemberFeatures", "read", new Uint8Array(0), options);
    return withJson(pb.decodeMemberFeaturesResponse(reply, 0, reply.length).members);
  }

  /**
   * Enables a feature, such as `delete-denial`. Every member must be running and support it. Until
   * it is disabled, etcd can neither join the cluster nor open a member's data directory.
   */
  featureEnable(name: string, options: CallOptions = {}): Promise<SettingsChangeResult> {
    return this.#change("FeatureEnable", pb.encodeFeatureRequestToBytes({ name }), options);
  }

  /**
   * Disables a feature. Its rules must be removed first. Before you start etcd on the directory of
   * a member, wait until `memberFeatures` shows that the member no longer `keepsEtcdOut`.
   */
  featureDisable(name: string, options: CallOptions = {}): Promise<SettingsChangeResult> {
    return this.#change("FeatureDisable", pb.encodeFeatureRequestToBytes({ name }), options);
  }

  /**
   * Forbids users with `role` to delete keys in `range` or attach leases to them, whatever their
   * other roles allow. Users with the root role are exempt. Needs the feature `delete-denial`.
   */
  async roleDenyDelete(
    role: string,
    range: KeyRange,
    options: CallOptions = {},
  ): Promise<SettingsChangeResult> {
    return this.#change("RoleDenyDelete", encodeDenial(role, range), options);
  }

  /** Removes the denial for exactly this range. It grants no permission. */
  async roleAllowDelete(
    role: string,
    range: KeyRange,
    options: CallOptions = {},
  ): Promise<SettingsChangeResult> {
    return this.#change("RoleAllowDelete", encodeDenial(role, range), options);
  }

  async #change(
    method: string,
    request: Uint8Array,
    options: CallOptions,
  ): Promise<SettingsChangeResult> {
    const reply = await this.#call(method, "write", request, options);
    const { header = createResponseHeader() } = pb.decodeChangeResponse(reply, 0, reply.length);
    return withJson({ header });
  }

  #call(
    method: string,
    policy: Policy,
    request: Uint8Array,
    options: CallOptions,
  ): Promise<Uint8Array> {
    return this.#rpc.unary({ path: `/skeinpb.Settings/${method}`, policy }, request, options);
  }
}

function encodeDenial(role: string, range: KeyRange): Uint8Array {
  // A denial from `get` may be passed as it is.
  checkOptions(range, { role: "other", key: "other" }, SELECTOR_OPTIONS);
  return pb.encodeDeleteDenialToBytes({ role, ...selectKeys(range.key, range) });
}
