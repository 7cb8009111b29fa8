// The flags for times and bumps, which both restore commands have.

import { isAbsoluteTime, parsePeriod, TIME_FORMS } from "../../offline/backup/times.ts";
import { type FlagSet, type FlagSpec, UsageError } from "../common/flags.ts";
import { textFlag } from "./invocation.ts";

/** Replaces the clock, which differs between the hosts of a cluster. */
export const BUMP_TIME_FLAG: FlagSpec = {
  name: "bump-time",
  type: "string",
  fallback: "",
  usage: "the present time, the same for all members; a single member does not need it",
};

/** @throws UsageError if more than one of the flags `names` and `--no-bump` is given. */
export function refuseSeveralBumps(flags: FlagSet, names: readonly string[]): void {
  const given = names.filter((name) => flags.changed(name));
  if (flags.flag("no-bump")) given.push("no-bump");
  if (given.length > 1) throw new UsageError(`give --${given[0]} or --${given[1]}, not both`);
}

/** The time in the flag `name`, in ms since 1970. @throws UsageError */
export function timeOf(flags: FlagSet, name: string, nowMs: number): number {
  const period = parsePeriod(textFlag(flags, name), nowMs);
  if (period !== null) return period[0];
  throw new UsageError(`--${name} must be ${TIME_FORMS}`);
}

/**
 * The hosts of several members differ in their clocks and zones, but must restore one state.
 * @throws UsageError
 */
export function refuseRelativeTime(flags: FlagSet, name: string, memberCount: number): void {
  if (memberCount === 1 || !flags.changed(name) || isAbsoluteTime(textFlag(flags, name))) return;
  throw new UsageError(
    `for several members, --${name} must be a time with a zone, such as 2026-01-02T15:04:05Z`,
  );
}
