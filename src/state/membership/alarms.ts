import { IdMap } from "../../base/id-map.ts";

/** Alarm types, numbers as on the wire. */
export const AlarmType = { none: 0, noSpace: 1, corrupt: 2 } as const;

/** The type's name for logs, metrics and status, or its number if it is unknown. */
export function alarmName(type: number): string {
  if (type === AlarmType.noSpace) return "NOSPACE";
  return type === AlarmType.corrupt ? "CORRUPT" : String(type);
}

/** An alarm that one member raised. */
export interface Alarm {
  readonly memberId: bigint;
  readonly type: number;
}

/** Cleared alarms to remember. Bounded, because clients can choose any member id and type. */
const CLEARED_MAX = 64;

/** The replicated set of raised alarms. */
export class Alarms {
  /** Keyed by `idOf`, in the order of activation. */
  readonly #raised = new IdMap<Alarm>();
  /** Raised alarms of the two types that every write checks, indexed by type. */
  readonly #counts = { [AlarmType.noSpace]: 0, [AlarmType.corrupt]: 0 };
  /** Recently cleared alarms, oldest first. The metrics keep reporting them. */
  #cleared: Alarm[] = [];

  /** Raises an alarm and returns it. Idempotent. */
  activate(memberId: bigint, type: number): Alarm {
    const known = this.#find(memberId, type);
    if (known !== undefined) return known;
    const alarm = { memberId, type };
    this.#raised.set(idOf(memberId, type), alarm);
    this.#count(type, 1);
    this.#cleared = this.#cleared.filter((old) => old.memberId !== memberId || old.type !== type);
    return alarm;
  }

  /** Clears exactly this pair; undefined when it was not raised. */
  deactivate(memberId: bigint, type: number): Alarm | undefined {
    const known = this.#find(memberId, type);
    if (known === undefined) return undefined;
    this.#raised.delete(idOf(memberId, type));
    this.#count(type, -1);
    if (this.#cleared.push(known) > CLEARED_MAX) this.#cleared.shift();
    return known;
  }

  /** All alarms of `type`, or all when it is none. */
  list(type: number): Alarm[] {
    return [...this.#raised.values()].filter(
      (alarm) => type === AlarmType.none || alarm.type === type,
    );
  }

  /** The active alarms, followed by those recently cleared in this process. */
  seen(): Iterable<Alarm> {
    return [...this.#raised.values(), ...this.#cleared];
  }

  /** True while any member raised this type. */
  active(type: typeof AlarmType.noSpace | typeof AlarmType.corrupt): boolean {
    return this.#counts[type] > 0;
  }

  /** True while this very member raised this type. */
  has(memberId: bigint, type: number): boolean {
    return this.#find(memberId, type) !== undefined;
  }

  #find(memberId: bigint, type: number): Alarm | undefined {
    return this.#raised.get(idOf(memberId, type));
  }

  #count(type: number, change: number): void {
    if (type === AlarmType.noSpace || type === AlarmType.corrupt) this.#counts[type] += change;
  }
}

function idOf(memberId: bigint, type: number): bigint {
  return (BigInt(type) << 64n) + memberId;
}
