// Adds to the Lease service the checks that need the keys of leases.

import { copyOf } from "../../base/span.ts";
import {
  decodeLeaseLeasesRequest,
  decodeLeaseRevokeRequest,
} from "../../proto/gen/etcdserverpb.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import type { Handler } from "../../rpc/call.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import type { CallId } from "../../rpc/rpc.ts";
import type { RenewalCheck } from "../../service/lease/keep-alives.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import { refusedByAlarm } from "../../state/kv/gate.ts";
import type { CallMemories } from "./call-memory.ts";
import { Failure, type Flows } from "./flows.ts";
import type { Demand, Permissions } from "./permissions.ts";

type CallDemand = Demand & { readonly user: CallId };

/** Root, and every caller while authentication is disabled, passes without a wait. */
export class LeaseChecks implements RenewalCheck {
  readonly #host: KeySpaceHost;
  readonly #flows: Flows;
  readonly #permissions: Permissions;
  readonly #memories: CallMemories;

  constructor(host: KeySpaceHost, flows: Flows, permissions: Permissions, memories: CallMemories) {
    this.#host = host;
    this.#flows = flows;
    this.#permissions = permissions;
    this.#memories = memories;
  }

  isNeeded(callId: CallId): boolean {
    return !this.#permissions.isExempt(callId);
  }

  check(...[user, id, done]: Parameters<RenewalCheck["check"]>): void {
    const flows = this.#flows;
    this.#run({ user, right: "write", leases: [id] }, (error) => {
      if (error !== null) return done(error);
      flows.run(flows.sleep(0), (outcome) => done(outcome ? WIRE_ERRORS[outcome.code] : null));
    });
  }

  cancel(callId: CallId): void {
    this.#memories.cancel(callId);
  }

  /** Makes the end of a call also end its reads from the groups. */
  cancellable(handler: Handler): Handler {
    const cancel = (callId: CallId): void => {
      this.cancel(callId);
      handler.cancel?.(callId);
    };
    return { ...handler, cancel };
  }

  /** The commit checks again. This check keeps a caller without permission from freezing groups. */
  beforeRevoke(handler: Handler): Handler {
    return this.#before(handler, (user, request) => {
      const { id } = decodeLeaseRevokeRequest(request, 0, request.length);
      const refusal = () => refusedByAlarm(this.#host.alarms, "leaseRevoke", 0);
      return { user, right: "delete", leases: [id], refusal };
    });
  }

  beforeList(handler: Handler): Handler {
    return this.#before(handler, (user, request) => {
      decodeLeaseLeasesRequest(request, 0, request.length);
      return { user, right: "read", leases: "all" };
    });
  }

  #before(handler: Handler, demandOf: (user: CallId, request: Uint8Array) => CallDemand): Handler {
    const { sink } = this.#host.service;
    const { dispatcher } = this.#host;
    return {
      ...this.cancellable(handler),
      request: (callId, bytes, start, end) => {
        const request = copyOf(bytes, start, end);
        this.#run(demandOf(callId, request), (error) => {
          if (dispatcher.calls.find(callId) === null) return;
          if (error === null) handler.request!(callId, request, 0, request.length);
          else sink.finish(callId, error.code, error.message);
        });
      },
    };
  }

  #run(demand: CallDemand, done: Parameters<RenewalCheck["check"]>[2]): void {
    const { access } = this.#host.service;
    const { electionTimeoutMs } = this.#host.config;
    const untilMs = this.#flows.nowMs + proposalTimeoutMs(electionTimeoutMs);
    this.#flows.run(this.#permissions.check(demand, untilMs), (outcome) => {
      done(outcome instanceof Failure ? access.refuseCall(demand.user, outcome.code) : null);
    });
  }
}
