/**
 * Why a standby cannot vouch for its data. The alarm CORRUPT would stop the primary too, so a
 * standby keeps such a finding in its own record, until a seed replaces its data.
 */
import { decodeAlarmRequest } from "../../proto/gen/etcdserverpb.ts";
import { createDifference } from "../../proto/gen/federationpb.ts";
import { RequestField } from "../../proto/log-request.ts";
import { AlarmType } from "../../state/membership/alarms.ts";
import type { Context } from "../context.ts";
import { fieldOf } from "../entries.ts";

/** Call with the entry of an alarm that a member of a standby has raised by itself. */
export function recordAlarm({ state, host, propose }: Context, entry: Uint8Array): void {
  const request = fieldOf(entry, RequestField.alarm);
  const { alarm, memberID } = decodeAlarmRequest(request, 0, request.length);
  if (alarm !== AlarmType.corrupt || state.stored?.difference !== undefined) return;
  // The fork guard refuses reads by itself, for as long as the member with the other history runs.
  if (host.forks.mayLackWrites) return;
  const name = host.membership.get(memberID)?.name;
  const suspect = name ? `member ${name}` : "a member";
  const cause = `the data of ${suspect} differs from that of the others`;
  propose({ case: "difference", value: { ...createDifference(), cause } });
}

/** The recorded difference with its remedy; empty if there is none. */
export function differenceOf({ state }: Pick<Context, "state">): string {
  const { cause, isRejoining } = state.stored?.difference ?? {};
  if (cause === undefined) return "";
  const remedy = "to copy the primary's data again, run skeinctl federation rejoin at the standby";
  return `${cause}; ${isRejoining ? "it waits for a seed" : remedy}`;
}

/** Why this standby may have wrong data, or lack writes that it has acknowledged; or empty. */
export function doubtOf(context: Pick<Context, "state" | "host">): string {
  const { forks } = context.host;
  if (context.state.isPrimary) return "";
  // An outnumbered member takes no part in its cluster, like one that is down.
  const isForked = forks.mayLackWrites && !forks.isOutnumbered;
  return isForked ? forks.refusals()[0]!.message : differenceOf(context);
}
