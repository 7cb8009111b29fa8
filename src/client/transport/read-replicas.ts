/**
 * The rules of the option `readReplicas`. A read replica is a learner with `--learner-reads`.
 *
 * - `Pool` gives the reads of keys to the replicas in turn, and all other calls to the voters.
 * - A call that fails at a replica goes on at the voters, if a voter might answer differently.
 * - `Watchdog` then probes that replica, and sets it aside if it is slow or refuses the probe.
 *   It also moves watches back from the voters.
 *
 * Invariant: a replica gets no call that a learner always refuses.
 */
import { type EtcdError, GrpcCode, isTokenError } from "../errors.ts";
import type { Method } from "./method.ts";

/** The other services answer for one member, need the leader, or are too rare to matter. */
const KEY_SERVICES = /^\/etcdserverpb\.(?:KV|Watch)\//u;

/** True if a read replica may get the method: it reads or watches keys. */
export function mayUseReplica({ policy, path, replicas }: Method): boolean {
  return policy === "read" && replicas !== "never" && KEY_SERVICES.test(path);
}

/** The method for the further attempts of a call that has failed at a replica. */
export function preferringVoters(method: Method): Method {
  return { ...method, replicas: "last" };
}

/**
 * True if a call that a replica has ended with `error` may succeed at a voter, and has not tried
 * that yet. A replica can lack the newest revision, or a token from before it joined.
 */
export function shouldAskVoter(method: Method, error: EtcdError): boolean {
  if (method.replicas === "last") return false;
  if (error.grpcCode === GrpcCode.unavailable || isTokenError(error)) return true;
  return error.code === "NotSupportedForLearner" || error.code === "FutureRev";
}

/** The part of `Credentials` that replaces a token which a replica does not know. */
interface Login {
  isStale?(): boolean;
  renew(done: () => void): unknown;
}

/**
 * Why a replica that answers a probe with `error` can serve no read of this client, or null. A
 * stale token is no reason: this function then begins a login.
 */
export function judgeProbe(error: EtcdError, login: Login | null): string | null {
  if (error.code === "NotSupportedForLearner") {
    return "the learner serves no reads; start it with Skein and --learner-reads";
  }
  if (error.code !== "InvalidAuthToken") return null;
  if (login?.isStale?.() !== true) {
    return "the replica rejects the auth token; use the option auth, and equal --auth-token flags";
  }
  login.renew(() => {});
  return null;
}
