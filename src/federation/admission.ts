/** Checks what other members and clusters want to put into this cluster's log. */
import { AlarmRequestAlarmAction, decodeInternalRaftRequest } from "../proto/gen/etcdserverpb.ts";
import { decodeControl } from "../proto/gen/federationpb.ts";
import type { ConfigureRequest } from "../proto/gen/skeinpb.ts";
import { RequestField } from "../proto/log-request.ts";
import { EntryType } from "../raft/types.ts";
import type { KeySpaceHost } from "../replica/key-space/host.ts";
import { WIRE_ERRORS, type WireError } from "../rpc/errors.ts";
import type { Refusal } from "../rpc/refusal.ts";
import { ForwardedProposals } from "../service/propose/forwarded.ts";
import { ANONYMOUS } from "../state/auth/auth-store.ts";
import { requestCost } from "../state/kv/gate.ts";
import { kindOf, requestFieldOf } from "./entries.ts";
import { urlProblem } from "./remote.ts";

/** A shorter lease would end during an election, in either cluster. */
const WITNESS_TTL_MIN_S = 3;
const WITNESS_TTL_MAX_S = 3600;
/** Below this, a standby would be dropped between two of its reports. */
const DROP_AFTER_MIN_MS = 2000;
const NO_REQUEST = "not a request";

/**
 * The requests whose login need not be checked before apply. Apply refuses an old auth revision for
 * keys, and AuthStatus needs no user. For other requests it looks at the user's name at most.
 */
const CHECKED_AT_APPLY: ReadonlySet<number> = new Set([
  RequestField.put,
  RequestField.deleteRange,
  RequestField.txn,
  RequestField.authStatus,
]);

/** Why a standby refuses writes that add data, although its own disk has room. */
export const PRIMARY_DISK_FULL: Refusal = {
  name: "PRIMARY_DISK_FULL",
  message: "the primary's disk is almost full; free space on its members",
  refusesReads: false,
};

/** Why a standby's request is malformed, or null. Such an entry would stop all clusters. */
export function requestsProblem(requests: readonly Uint8Array[]): string | null {
  const validator = new ForwardedProposals(() => NO_REQUEST);
  for (const data of requests) {
    const problem = validator.problemOf({ type: EntryType.normal, index: 0, term: 0, data });
    if (problem !== null || kindOf(data) !== "request") return problem ?? NO_REQUEST;
  }
  return null;
}

/** Why a Control from another member of this cluster is malformed, or null. @throws ProtoError */
export function controlProblem(payload: Uint8Array): string | null {
  const { change } = decodeControl(payload, 0, payload.length);
  switch (change?.case) {
    case undefined:
      return "unknown federation entry";
    case "mirror":
    case "chunk":
    case "seed":
      return "only a leader copies the primary";
    case "forwarded":
      return requestsProblem(change.value.requests);
    case "init":
    case "begin":
      return change.value.ttlMinSeconds < 0 ? "negative TTL" : null;
    case "configure":
      return rangeProblem(change.value);
    default:
      return null;
  }
}

/** Why a value of the request is not allowed in any state, or null. */
export function rangeProblem({ change }: ConfigureRequest): string | null {
  if (change === undefined) return null;
  if (change.case === "mode") {
    const { dropAfterMs } = change.value;
    const isValid = dropAfterMs === 0 || dropAfterMs >= DROP_AFTER_MIN_MS;
    return isValid ? null : `the time until a drop must be 0 or at least ${DROP_AFTER_MIN_MS} ms`;
  }
  const { endpoints, ttlSeconds } = change.value;
  if (ttlSeconds < WITNESS_TTL_MIN_S || ttlSeconds > WITNESS_TTL_MAX_S) {
    return `the witness's TTL must be from ${WITNESS_TTL_MIN_S} to ${WITNESS_TTL_MAX_S} seconds`;
  }
  return endpoints.map(urlProblem).find((problem) => problem !== null) ?? null;
}

/**
 * Repeats, in the primary's state, the checks that a standby made of a client's well-formed
 * request. The standby's users may be out of date, and its disk and its quota are others.
 */
export function refusalOf(
  { authStore, authorizer, storage, service }: KeySpaceHost,
  data: Uint8Array,
): WireError | null {
  const isDiskShort = storage.quota.refusesForDisk;
  const needsUser = authStore.isEnabled && !CHECKED_AT_APPLY.has(requestFieldOf(data));
  const { access, prefixQuota } = service;
  if (!isDiskShort && !needsUser && prefixQuota === null) return null;
  const { header: user = ANONYMOUS, request } = decodeInternalRaftRequest(data, 0, data.length);
  if (isDiskShort && requestCost(request!) > 0) {
    return { code: WIRE_ERRORS.diskFull.code, message: `skein: ${PRIMARY_DISK_FULL.message}` };
  }
  if (!needsUser) return prefixQuota?.refusalOf(request!) ?? null;
  const changesAlarm =
    request!.case === "alarm" && request!.value.action !== AlarmRequestAlarmAction.GET;
  // Apply does not check these two at all, because members propose them without a user.
  const needsRoot = changesAlarm || request!.case === "compaction";
  // Other changes leave a login valid, so that an administrator's calls may overlap.
  const isValid = user.authRevision >= authStore.loginsRevision;
  const login = isValid ? { ...user, authRevision: authStore.revision } : user;
  return access.refuse(authorizer.checkCurrent(login, needsRoot));
}
