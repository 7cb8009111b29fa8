import type { Logger } from "../../platform/logger.ts";
import { alarmName, type Alarms, AlarmType } from "../../state/membership/alarms.ts";

/**
 * Logs each alarm whose member is not one of `members`, as after a restore by etcdutl, a forced
 * start or a fail-over. etcd keeps such an alarm too, and no repair of a member ends it.
 */
export function logFormerAlarms(
  logger: Pick<Logger, "log">,
  alarms: Alarms,
  members: readonly { readonly id: bigint }[],
): void {
  for (const { memberId, type } of alarms.list(AlarmType.none)) {
    // The id 0 stands for the whole cluster.
    if (memberId === 0n || members.some(({ id }) => id === memberId)) continue;
    logger.log("warn", "writes are refused for the alarm of a member that is not in this cluster", {
      alarm: alarmName(type),
      "member-id": memberId.toString(16),
      remedy: "If that member is gone for good, run skeinctl alarm disarm.",
    });
  }
}
