// The errors of calls that read the history of the groups.

import { WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import { Code } from "../../rpc/rpc.ts";
import { Failure } from "../api/flows.ts";

/** Ends a call with an error that only these calls have. */
export class CallFailure extends Failure {
  readonly wire: WireError;

  constructor(wire: WireError) {
    super("timeout");
    this.wire = wire;
  }
}

/** The error that the client gets for `failure`. */
export function wireErrorOf(failure: Failure): WireError {
  return failure instanceof CallFailure ? failure.wire : WIRE_ERRORS[failure.code];
}

/** No replica of `group` has sent its page in time. */
export function groupIsDown(group: number): CallFailure {
  const message = `skein: no replica of group ${group} answers; start one of its members`;
  return new CallFailure({ code: Code.unavailable, message });
}
