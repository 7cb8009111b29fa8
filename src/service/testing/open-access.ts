import { WIRE_ERRORS } from "../../rpc/errors.ts";
import { ANONYMOUS } from "../../state/auth/auth-store.ts";
import type { AccessControl } from "../auth/access-control.ts";

/** Access control with authentication disabled, for tests of single handlers. */
export const OPEN_ACCESS = {
  isEnabled: false,
  check: () => null,
  checkGet: () => null,
  waive: () => {},
  verdict: () => null,
  loginOf: () => null,
  hasUser: () => false,
  mayWatchAgain: () => true,
  recheck: () => null,
  proposerOf: () => ANONYMOUS,
  isReadOnly: () => false,
  root: () => ANONYMOUS,
  refuse: (error) => error && WIRE_ERRORS[error],
} satisfies Partial<AccessControl>;
