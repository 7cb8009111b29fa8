import {
  createMember,
  createResponseHeader,
  decodeMemberAddResponse,
  decodeMemberListResponse,
  encodeMemberAddRequestToBytes,
  encodeMemberListRequestToBytes,
  encodeMemberPromoteRequestToBytes,
  encodeMemberRemoveRequestToBytes,
  encodeMemberUpdateRequestToBytes,
} from "../../proto/gen/etcdserverpb.ts";
import { id64, string, wrongType } from "../arguments.ts";
import { withJson } from "../json.ts";
import type { CallOptions } from "../transport/channel.ts";
import { type Method, METHODS } from "../transport/method.ts";
import type { Rpc } from "../transport/rpc.ts";
import type { Id, MemberAddResult, MemberListResult } from "../types.ts";

/** Cluster membership. The cluster accepts one change at a time. */
export class Cluster {
  #rpc: Rpc;

  constructor(rpc: Rpc) {
    this.#rpc = rpc;
  }

  /** Lists the members. With `serializable`, the member responds from its local state. */
  async memberList(
    options: { readonly serializable?: boolean } & CallOptions = {},
  ): Promise<MemberListResult> {
    const request = encodeMemberListRequestToBytes({ linearizable: options.serializable !== true });
    return this.#members(METHODS.memberList, request, options);
  }

  /**
   * Adds a member that listens at `peerUrls`, to be started afterwards; a learner does not vote
   * until it is promoted.
   */
  async memberAdd(
    peerUrls: readonly string[],
    options: { readonly isLearner?: boolean } & CallOptions = {},
  ): Promise<MemberAddResult> {
    const isLearner = options.isLearner === true;
    const request = encodeMemberAddRequestToBytes({ peerURLs: urlsOf(peerUrls), isLearner });
    const reply = await this.#rpc.unary(METHODS.memberAdd, request, options);
    const response = decodeMemberAddResponse(reply, 0, reply.length);
    const { header = createResponseHeader(), member = createMember(), members } = response;
    return withJson({ header, member, members });
  }

  /** Removes a member. The member stops, and its id cannot be reused. */
  async memberRemove(id: Id, options: CallOptions = {}): Promise<MemberListResult> {
    return this.#members(
      METHODS.memberRemove,
      encodeMemberRemoveRequestToBytes({ id: id64(id, "id") }),
      options,
    );
  }

  /** Replaces a member's peer URLs. */
  async memberUpdate(
    id: Id,
    peerUrls: readonly string[],
    options: CallOptions = {},
  ): Promise<MemberListResult> {
    const request = encodeMemberUpdateRequestToBytes({
      id: id64(id, "id"),
      peerURLs: urlsOf(peerUrls),
    });
    return this.#members(METHODS.memberUpdate, request, options);
  }

  /** Promotes a learner that has caught up to a voting member. */
  async memberPromote(id: Id, options: CallOptions = {}): Promise<MemberListResult> {
    return this.#members(
      METHODS.memberPromote,
      encodeMemberPromoteRequestToBytes({ id: id64(id, "id") }),
      options,
    );
  }

  /**
   * Makes a voter a learner. A leader transfers its leadership first. Needs the feature
   * `member-demotion`, which etcd does not have.
   */
  async memberDemote(id: Id, options: CallOptions = {}): Promise<MemberListResult> {
    return this.#members(
      METHODS.memberDemote,
      encodeMemberPromoteRequestToBytes({ id: id64(id, "id") }),
      options,
    );
  }

  /** The list, remove, update and promote responses have the same wire format. */
  async #members(
    method: Method,
    request: Uint8Array,
    options: CallOptions,
  ): Promise<MemberListResult> {
    const reply = await this.#rpc.unary(method, request, options);
    const response = decodeMemberListResponse(reply, 0, reply.length);
    response.header ??= createResponseHeader();
    return withJson(response as MemberListResult);
  }
}

function urlsOf(peerUrls: readonly string[]): string[] {
  if (!Array.isArray(peerUrls)) throw wrongType("peerUrls", "an array of URLs", peerUrls);
  return peerUrls.map((url: string) => string(url, "a peer URL"));
}
