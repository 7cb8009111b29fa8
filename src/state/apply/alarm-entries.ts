import type { AlarmRequest } from "../../proto/gen/etcdserverpb.ts";
import type { Backend } from "../../storage/backend/backend.ts";
import { removeAlarm, writeAlarm } from "../../storage/schema/alarms.ts";
import { type Alarm, type Alarms, AlarmType } from "../membership/alarms.ts";

const AlarmAction = { get: 0, activate: 1, deactivate: 2 } as const;

/** Applies an alarm entry. Returns the alarms of its response. */
export function applyAlarm(
  { alarms, backend }: { readonly alarms: Alarms; readonly backend: Backend },
  { action, memberID, alarm }: AlarmRequest,
): readonly Alarm[] {
  if (action === AlarmAction.get) return alarms.list(alarm);
  if (action === AlarmAction.activate) {
    const raised = alarm === AlarmType.none ? [] : [alarms.activate(memberID, alarm)];
    // Negative types are not alarms in any etcd version, so they are not persisted.
    for (const each of raised) if (each.type > 0) writeAlarm(backend, each);
    return raised;
  }
  if (action !== AlarmAction.deactivate) return [];
  const cleared = alarms.deactivate(memberID, alarm);
  if (cleared !== undefined && cleared.type > 0) removeAlarm(backend, cleared);
  return cleared === undefined ? [] : [cleared];
}
