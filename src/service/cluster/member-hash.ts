import { trimAscii } from "../../base/text.ts";
import { assert } from "../../base/assert.ts";
import { type PeerResponse, sendRequest } from "../../consensus/transport/http-client.ts";
import { encodeHashKVResponseToBytes, type ResponseHeader } from "../../proto/gen/etcdserverpb.ts";
import { decodeMemberHashRequest } from "../../proto/gen/skeinpb.ts";
import { WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import { type CallId, Code, type ReplySink } from "../../rpc/rpc.ts";
import type { Membership } from "../../state/membership/membership.ts";
import {
  encodePeerHashRequest,
  HASH_PATH,
  readHashAnswer,
  readHashRevision,
} from "../maintenance/hash-messages.ts";

/** A hash may have to read a large file. Its response holds a few numbers. */
const LIMITS = { timeoutMs: 300_000, responseBytesMax: 4096 };
const BUSY = "skein: an earlier hash is still running; try again when it has ended";

export interface MemberHashOptions {
  readonly platform: Parameters<typeof sendRequest>[0];
  readonly membership: Membership;
  readonly sink: Pick<ReplySink, "reply" | "finish">;
  readonly header: (revision: number) => ResponseHeader;
}

/**
 * skeinpb.Members/MemberHash, which fetches a member's hash from its first peer URL. The web
 * console needs it, because a browser reaches only the member that has served the page.
 *
 * Invariant: at most one request is in flight, also after its caller has given up.
 */
export class MemberHash {
  readonly #options: MemberHashOptions;
  #running: { readonly callId: CallId; isCancelled: boolean } | null = null;

  constructor(options: MemberHashOptions) {
    this.#options = options;
  }

  request(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const { memberId, revision } = decodeMemberHashRequest(bytes, start, end);
    const { platform, membership, sink } = this.#options;
    const fail = ({ code, message }: WireError): void => sink.finish(callId, code, message);
    const url = membership.get(memberId)?.peerUrls[0];
    if (url === undefined) return fail(WIRE_ERRORS.memberNotFound);
    if (this.#running !== null) return fail({ code: Code.failedPrecondition, message: BUSY });
    const running = { callId, isCancelled: false };
    this.#running = running;
    // The replica may be closed by the time of the response.
    const header = { ...this.#options.header(0) };
    const fields = [
      ["X-Server-From", header.memberId.toString(16)],
      ["X-Etcd-Cluster-ID", header.clusterId.toString(16)],
    ] as const;
    const body = encodePeerHashRequest(revision);
    const request = { url, method: "GET", path: HASH_PATH, fields, body, ...LIMITS } as const;
    sendRequest(platform, request, (response) => {
      assert(this.#running === running, "member hash: two requests were in flight");
      this.#running = null;
      if (running.isCancelled) return;
      const answer = response?.status === 200 ? readHashAnswer(response.body) : null;
      if (answer === null) return fail(errorOf(url, response));
      const reply = encodeHashKVResponseToBytes({
        header,
        hash: answer.hash,
        compactRevision: answer.compactRevision,
        // Before 3.6, etcd tells only the revision that it had when the hash began.
        hashRevision: readHashRevision(response!.body) || revision || answer.revision,
      });
      sink.reply(callId, reply, 0, reply.length);
    });
  }

  cancel(callId: CallId): void {
    if (this.#running?.callId === callId) this.#running.isCancelled = true;
  }
}

function errorOf(url: string, response: PeerResponse | null): WireError {
  const text = response === null ? "no answer" : trimAscii(new TextDecoder().decode(response.body));
  if (WIRE_ERRORS.compacted.message === `etcdserver: ${text}`) return WIRE_ERRORS.compacted;
  return { code: Code.failedPrecondition, message: `skein: no hash from ${url}: ${text}` };
}
