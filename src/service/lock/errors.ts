import type { WireError } from "../../rpc/errors.ts";
import { Code } from "../../rpc/rpc.ts";
import { isErrorNamed } from "../../wire/grpc/error-names.ts";

function unknown(message: string): WireError {
  return { code: Code.unknown, message };
}

/** Errors that only locks and elections have. */
export const LOCK_ERRORS = {
  noLeader: unknown("election: no leader"),
  notLeader: unknown("election: not leader"),
  observeEnded: unknown("election: observe closed early"),
  leaderMissing: unknown('"leader" field must be provided'),
  sessionExpired: unknown("mutex: session is expired"),
  /** etcd deletes such a key. */
  ordinaryKey: unknown(
    "skein: this key belongs to no lock or election, whose keys are named NAME/LEASE and have " +
      "that lease. Pass the key that Lock or Campaign returned, or delete this one as any other",
  ),
  /** A limit of ours: etcd has none. */
  tooMany: {
    code: Code.resourceExhausted,
    message: "skein: too many calls wait for locks and elections",
  },
} as const satisfies Readonly<Record<string, WireError>>;

/**
 * Other failures lose their code on the way through etcd's client library. etcd has no prefix
 * quota, so that refusal keeps its code.
 */
export function withoutCode(error: WireError): WireError {
  return isErrorNamed(error, "PrefixQuotaExceeded") ? error : unknown(error.message);
}
