// Which clients can be sent to another member, and by which status
// (docs/design/failover.md#redirects).
import { isRedirect, REDIRECTS_KEY } from "../wire/grpc/redirect.ts";
import type { Call } from "./call.ts";
import type { WireError } from "./errors.ts";
import type { RpcMethod } from "./methods.ts";
import { type CallId, Code, type ReplySink } from "./rpc.ts";

/** etcd's Go client repeats every call after `Unavailable` with exactly this text. */
const NO_CONNECTION = { code: Code.unavailable, message: "there is no connection available" };

/** The Go client names only the first two numbers of its version, such as "3.5". */
const NEW_GO_VERSION = /^3\.([6-9]|\d\d)\b/u;

/**
 * The clients that are known to repeat a call at another member when they are told to. `go` is
 * etcd's Go client from 3.6 on, and `old-go` is an earlier one, which may resume watches earlier.
 */
export type RepeatingClient = "go" | "old-go" | "skein";

/** The client of a call, or null if a redirect might make it fail where it would have waited. */
export function repeatingClientOf(
  sink: Pick<ReplySink, "metadata">,
  callId: CallId,
): RepeatingClient | null {
  if (sink.metadata(callId, REDIRECTS_KEY) !== undefined) return "skein";
  // The interceptor that repeats calls adds this key. A bare stub of grpc-go has neither.
  const version = sink.metadata(callId, "client-api-version");
  if (version === undefined) return null;
  if (sink.metadata(callId, "user-agent")?.includes("grpc-go/") !== true) return null;
  return NEW_GO_VERSION.test(version) ? "go" : "old-go";
}

/** True if the client of a stream opens it again after a redirect, and needs no login for that. */
export function reopensFreely(sink: Pick<ReplySink, "metadata">, callId: CallId): boolean {
  const client = repeatingClientOf(sink, callId);
  return client === "skein" || (client !== null && sink.metadata(callId, "token") === undefined);
}

/**
 * The status that makes `client` repeat or resume a call of `method`, or null if none does.
 * `message` is from `redirectText`.
 */
export function redirectStatus(
  client: RepeatingClient,
  { path, kind }: RpcMethod,
  message: string,
): WireError | null {
  const unavailable = { code: Code.unavailable, message };
  if (kind !== "unary") return isResumed(path) ? unavailable : null;
  if (client === "skein") return unavailable;
  // The Go client logs in before it resumes a watch. If it uses up its attempts for that with
  // another code than Unavailable, it ends the watch for good.
  if (path === "etcdserverpb.Auth/Authenticate") return NO_CONNECTION;
  return { code: Code.deadlineExceeded, message };
}

/** True for the text of any status from `redirectStatus`. */
export function isRedirectStatus(message: string): boolean {
  return isRedirect(message) || message === NO_CONNECTION.message;
}

/** True for a stream that its client may have opened because a member has redirected another. */
export function mayBeResumed(sink: Pick<ReplySink, "metadata">, { id, method }: Call): boolean {
  return isResumed(method.path) && repeatingClientOf(sink, id) !== null;
}

/** The Go client opens only these streams again. A RangeStream, for example, would fail. */
function isResumed(path: string): boolean {
  return path === "etcdserverpb.Watch/Watch" || path === "etcdserverpb.Lease/LeaseKeepAlive";
}
