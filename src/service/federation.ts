/** How the service reaches `federation`, which is loaded only in a federation (ADR 0040). */
import type { ResponseHeader } from "../proto/gen/etcdserverpb.ts";
import * as pb from "../proto/gen/skeinpb.ts";
import type { Call, Handler } from "../rpc/call.ts";
import { WIRE_ERRORS, type WireError } from "../rpc/errors.ts";
import type { RpcMethod } from "../rpc/methods.ts";
import type { Refusal } from "../rpc/refusal.ts";
import { type CallId, Code, type ReplySink } from "../rpc/rpc.ts";
import type { Consensus } from "./consensus.ts";
import type { LeaseKeeper } from "./lease/lease-keeper.ts";

/** The refusal of a sharded cluster. */
export const SHARDED = "skein: a sharded cluster cannot be in a federation";

/** What a federation changes in the service. */
export interface FederationHooks {
  /** For keys, leases and users, whose order the primary cluster decides. */
  readonly consensus: Consensus;
  readonly keeper: LeaseKeeper;
  /** This cluster has confirmed a ReadIndex round. Reads of keys may have to wait for more. */
  confirm(round: number): void;
  /** Why the federation makes this member refuse or hold back reads or writes now. */
  refusals(): readonly Refusal[];
  admit(call: Call): WireError | null;
  /** Why a peer's federationpb.Control must not enter the log, or null. @throws ProtoError */
  problemOf(control: Uint8Array): string | null;
  /** Handles a call of skeinpb.Federation. `request` is decoded from a copy. */
  handle(callId: CallId, method: RpcMethod, request: unknown): void;
}

/** `active` is null until the feature is enabled, which can happen at any log entry. */
export interface FederationSeam {
  readonly active: FederationHooks | null;
  activate(): void;
}

/** The federation's view of `local`, or else `local` itself. */
export function federatedConsensus(local: Consensus, seam?: FederationSeam): Consensus {
  if (seam === undefined) return local;
  const current = (): Consensus => seam.active?.consensus ?? local;
  return {
    ...local,
    propose: (data, hasPriority) => current().propose(data, hasPriority),
    proposeAsLeader: (data) => current().proposeAsLeader(data),
    unapplied: () => current().unapplied(),
    lostBeforeMs: () => current().lostBeforeMs(),
    readNow: () => current().readNow(),
    ledMs: () => current().ledMs(),
    hasLeader: () => current().hasLeader(),
  };
}

/** The same for the forwarding of lease requests. */
export function federatedKeeper(local: LeaseKeeper, seam?: FederationSeam): LeaseKeeper {
  const current = (): LeaseKeeper => seam?.active?.keeper ?? local;
  return {
    renew: (id, done, owner) => current().renew(id, done, owner),
    secondsLeft: (id, done, owner) => current().secondsLeft(id, done, owner),
  };
}

interface HandlerOptions {
  readonly federation?: FederationSeam;
  readonly dispatcher: { readonly calls: { find(callId: CallId): Call | null } };
  readonly sink: ReplySink;
  /** Present in a sharded cluster, whose keys are not in this group's log. */
  readonly extend?: unknown;
  readonly header: () => ResponseHeader;
}

/** The handler of all methods of skeinpb.Federation. */
export function federationHandler(options: HandlerOptions): Handler {
  const { federation, dispatcher, sink, header } = options;
  return {
    request: (callId, bytes, start, end) => {
      const { method } = dispatcher.calls.find(callId)!;
      const request = method.decode(new Uint8Array(bytes.subarray(start, end)), 0, end - start);
      if (options.extend !== undefined && method.name !== "Status") {
        return sink.finish(callId, Code.failedPrecondition, SHARDED);
      }
      // The caller may remember a federation that this cluster has forgotten.
      if (method.name === "Peer") federation?.activate();
      if (federation?.active) return federation.active.handle(callId, method, request);
      const { code, message } = WIRE_ERRORS.notFederated;
      if (method.name !== "Status") return sink.finish(callId, code, message);
      const status = { ...pb.createFederationStatus(), header: header() };
      const reply = pb.encodeFederationStatusToBytes(status);
      sink.reply(callId, reply, 0, reply.length);
    },
  };
}
