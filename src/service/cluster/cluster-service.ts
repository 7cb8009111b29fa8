import type { RequestError } from "../../state/kv/errors.ts";
import type { ClusterMember, Membership } from "../../state/membership/membership.ts";
import {
  decodeMemberAddRequest,
  decodeMemberListRequest,
  decodeMemberPromoteRequest,
  decodeMemberRemoveRequest,
  decodeMemberUpdateRequest,
  encodeMemberAddResponseToBytes,
  encodeMemberListResponseToBytes,
  encodeMemberPromoteResponseToBytes,
  encodeMemberRemoveResponseToBytes,
  encodeMemberUpdateResponseToBytes,
  type Member,
  type ResponseHeader,
} from "../../proto/gen/etcdserverpb.ts";
import type { ClusterConsensus } from "../consensus.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import type { PendingReads } from "../reads.ts";
import type { ReplySink, CallId } from "../../rpc/rpc.ts";
import type { AddDone, ChangeDone, MemberChanges } from "./member-changes.ts";
import type { AccessControl } from "../auth/access-control.ts";

export interface ClusterServiceOptions {
  readonly membership: Membership;
  readonly consensus: ClusterConsensus;
  readonly reads: PendingReads<"cluster">;
  readonly access: AccessControl;
  readonly changes: MemberChanges;
  readonly sink: ReplySink;
  readonly header: (revision: number) => ResponseHeader;
}

/** The fields that the answers to all changes have. */
interface MembersResponse {
  header: ResponseHeader | undefined;
  members: Member[];
}

/**
 * The Cluster service: lists and changes the members. Its response headers have no revision, as in
 * etcd.
 */
export class ClusterService {
  readonly #options: ClusterServiceOptions;

  constructor(options: ClusterServiceOptions) {
    this.#options = options;
  }

  /** Sorted by id. */
  memberList(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { consensus, reads, sink } = this.#options;
    const { linearizable } = decodeMemberListRequest(bytes, start, end);
    if (!linearizable || consensus.readNow()) {
      this.#reply(callId);
      return;
    }
    const { code, message } = WIRE_ERRORS.timeout;
    reads.add(
      () => this.#reply(callId),
      () => sink.finish(callId, code, message),
      callId,
    );
  }

  /** The response has the new member, still without a name, and the full member list. */
  memberAdd(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { peerURLs, isLearner } = decodeMemberAddRequest(bytes, start, end);
    const { changes, header } = this.#options;
    const answer: AddDone = (result) => {
      if (typeof result === "string") {
        this.#fail(callId, result);
        return;
      }
      const [member, members] = result;
      const response = {
        header: header(0),
        member: asProto(member),
        members: members.map(asProto),
      };
      this.#send(callId, encodeMemberAddResponseToBytes(response));
    };
    changes.add(peerURLs, isLearner, answer, callId);
  }

  memberRemove(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { id } = decodeMemberRemoveRequest(bytes, start, end);
    this.#options.changes.remove(
      id,
      this.#answer(callId, encodeMemberRemoveResponseToBytes),
      callId,
    );
  }

  memberUpdate(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { id, peerURLs } = decodeMemberUpdateRequest(bytes, start, end);
    const answer = this.#answer(callId, encodeMemberUpdateResponseToBytes);
    this.#options.changes.update(id, peerURLs, answer, callId);
  }

  memberPromote(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { id } = decodeMemberPromoteRequest(bytes, start, end);
    const { changes, access } = this.#options;
    const token = access.authenticator.tokenOf(callId);
    changes.promote(id, token, this.#answer(callId, encodeMemberPromoteResponseToBytes), callId);
  }

  /** skeinpb.Members/Demote, which has the messages of MemberPromote. */
  memberDemote(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { id } = decodeMemberPromoteRequest(bytes, start, end);
    this.#options.changes.demote(
      id,
      this.#answer(callId, encodeMemberPromoteResponseToBytes),
      callId,
    );
  }

  #answer(callId: CallId, encode: (response: MembersResponse) => Uint8Array): ChangeDone {
    return (result) => {
      if (typeof result === "string") this.#fail(callId, result);
      else {
        const response = { header: this.#options.header(0), members: result.map(asProto) };
        this.#send(callId, encode(response));
      }
    };
  }

  #reply(callId: CallId): void {
    const { membership, header } = this.#options;
    const response = { header: header(0), members: membership.list().map(asProto) };
    this.#send(callId, encodeMemberListResponseToBytes(response));
  }

  #send(callId: CallId, message: Uint8Array): void {
    this.#options.sink.reply(callId, message, 0, message.length);
  }

  #fail(callId: CallId, error: RequestError): void {
    const { code, message } = WIRE_ERRORS[error];
    this.#options.sink.finish(callId, code, message);
  }
}

/** A member as the API shows it. */
export function asProto({ id, name, peerUrls, clientUrls, isLearner }: ClusterMember): Member {
  return { id, name, peerURLs: [...peerUrls], clientURLs: [...clientUrls], isLearner };
}
