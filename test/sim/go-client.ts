// When etcd's Go client repeats a unary call, by `retry.go` and `retry_interceptor.go` of 3.7.4.
// This model does not use the server's tables, so that it can find their mistakes.
import { Code } from "../../src/rpc/rpc.ts";
import type { Outcome } from "./sim-member.ts";

/** What the client sends with every call. */
export const GO_METADATA: ReadonlyMap<string, string> = new Map([
  ["client-api-version", "3.7"],
  ["user-agent", "grpc-go/1.83.2"],
]);

/** The same for version 3.5.7, the last that resumes a watch at a notification's revision. */
export const OLD_GO_METADATA: ReadonlyMap<string, string> = new Map([
  ["client-api-version", "3.5"],
  ["user-agent", "grpc-go/1.41.0"],
]);

/** The client gives a call up after this many attempts. */
export const ATTEMPTS_MAX = 100;
/** The pause after each quorum of attempts. The attempts in between follow at once. */
const BACKOFF_MS = 25;

/** The methods that the client repeats after any `Unavailable`. Some of them are writes. */
const REPEATABLE = new Set([
  ...["Range", "LeaseTimeToLive", "LeaseLeases", "LeaseGrant", "LeaseRevoke", "MemberList"],
  ...["Alarm", "Status", "Hash", "HashKV", "MoveLeader"],
  ...["UserList", "UserGet", "RoleGet", "RoleList"],
]);

const ALWAYS_REPEATED = new Set([
  "there is no address available",
  "there is no connection available",
  "etcdserver: rpc not supported for learner",
  "etcdserver: invalid auth token",
  "etcdserver: revision of auth store is old",
]);

/**
 * True if the client repeats a call of `method` while its own deadline has not passed. `outcome` is
 * null if the connection broke.
 */
export function isRepeated(method: string, outcome: Outcome | null): boolean {
  const isRepeatable = REPEATABLE.has(method.slice(method.indexOf("/") + 1));
  if (outcome === null) return isRepeatable;
  if (outcome.ok) return false;
  const { code, text } = outcome;
  if (code === Code.deadlineExceeded || code === Code.canceled) return true;
  return ALWAYS_REPEATED.has(text) || (isRepeatable && code === Code.unavailable);
}

/** The pause after `attempts` attempts of a client with this many endpoints, in ms. */
export function pauseMs(attempts: number, endpoints: number): number {
  return attempts % (Math.floor(endpoints / 2) + 1) === 0 ? BACKOFF_MS : 0;
}
