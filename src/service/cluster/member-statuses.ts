import type { PeerResponse } from "../../consensus/transport/http-client.ts";
import {
  decodeStatusRequest,
  decodeStatusResponse,
  type StatusResponse,
} from "../../proto/gen/etcdserverpb.ts";
import {
  createMemberStatus,
  encodeStatusesResponseToBytes,
  type MemberStatus,
} from "../../proto/gen/skeinpb.ts";
import { ProtoError } from "../../proto/wire.ts";
import type { CallId, ReplySink } from "../../rpc/rpc.ts";
import type { Membership } from "../../state/membership/membership.ts";
import { asProto } from "./cluster-service.ts";
import type { PeerPoll } from "./peer-poll.ts";

/** The peer route that returns a member's own StatusResponse. etcd answers 404. */
export const STATUS_PATH = "/skein/status";
/** The header of that response with the release of Skein. The status has etcd's version. */
export const VERSION_HEADER = "x-skein-version";

export interface MemberStatusesOptions {
  readonly skeinVersion: string;
  readonly memberId: bigint;
  readonly membership: Membership;
  readonly sink: Pick<ReplySink, "reply">;
  readonly pollPeers: (poll: PeerPoll) => void;
  readonly ownStatus: () => StatusResponse;
}

/**
 * skeinpb.Members/Statuses. It needs no quorum, so that it can show why there is none.
 *
 * Invariant: at most one poll is in flight, however many clients call.
 */
export class MemberStatuses {
  readonly #options: MemberStatusesOptions;
  readonly #waiting = new Set<CallId>();
  #isPolling = false;

  constructor(options: MemberStatusesOptions) {
    this.#options = options;
  }

  request(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    decodeStatusRequest(bytes, start, end);
    this.#waiting.add(callId);
    if (!this.#isPolling) this.#poll();
  }

  cancel(callId: CallId): void {
    this.#waiting.delete(callId);
  }

  /** The release that the local member runs. */
  get skeinVersion(): string {
    return this.#options.skeinVersion;
  }

  /** The local member's status. */
  own(): StatusResponse {
    return this.#options.ownStatus();
  }

  /** Reads the replica only before it waits, because the replica may be closed afterwards. */
  #poll(): void {
    const { memberId: ownId, membership, pollPeers, sink } = this.#options;
    const own = this.own();
    const members = membership.list();
    const statuses = members.map((member): MemberStatus => {
      const unknown = { ...createMemberStatus(), member: asProto(member) };
      if (member.id !== ownId) return unknown;
      return { ...unknown, reachable: true, status: own, skeinVersion: this.skeinVersion };
    });
    const done = (): void => {
      const reply = encodeStatusesResponseToBytes({ header: own.header, members: statuses });
      const calls = [...this.#waiting];
      this.#waiting.clear();
      this.#isPolling = false;
      for (const callId of calls) sink.reply(callId, reply, 0, reply.length);
    };
    const onResponse = (at: number, response: PeerResponse | null): void => {
      statuses[at] = updatedStatus(statuses[at]!, response);
    };
    this.#isPolling = true;
    pollPeers({ path: STATUS_PATH, members, ownId, onResponse, done });
  }
}

function updatedStatus(known: MemberStatus, response: PeerResponse | null): MemberStatus {
  if (response?.status === 404) return { ...known, reachable: true };
  const status = readStatus(response, known.member!.id);
  if (status === null) return known;
  const skeinVersion = response!.fields.get(VERSION_HEADER) ?? "";
  return { ...known, reachable: true, status, skeinVersion };
}

/** The status in a response from `STATUS_PATH`; null unless it is a valid one of member `id`. */
export function readStatus(response: PeerResponse | null, id: bigint): StatusResponse | null {
  if (response?.status !== 200) return null;
  try {
    const status = decodeStatusResponse(response.body, 0, response.body.length);
    // Another member may be listening at this URL.
    return status.header?.memberId === id ? status : null;
  } catch (error) {
    if (error instanceof ProtoError) return null;
    throw error;
  }
}
