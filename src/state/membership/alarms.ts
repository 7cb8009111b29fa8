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
  readonly #raised: Alarm[] = [];
  /** Recently cleared alarms, oldest first. The metrics keep reporting them. */
  #cleared: Alarm[] = [];

  /** Raises an alarm and returns it. Idempotent. */
  activate(memberId: bigint, type: number): Alarm {
    const known = this.#find(memberId, type);
    if (known !== undefined) return known;
    const alarm = { memberId, type };
    this.#raised.push(alarm);
    this.#cleared = this.#cleared.filter((old) => old.memberId !== memberId || old.type !== type);
    return alarm;
  }

  /** Clears exactly this pair; undefined when it was not raised. */
  deactivate(memberId: bigint, type: number): Alarm | undefined {
    const known = this.#find(memberId, type);
    if (known === undefined) return undefined;
    this.#raised.splice(this.#raised.indexOf(known), 1);
    if (this.#cleared.push(known) > CLEARED_MAX) this.#cleared.shift();
    return known;
  }

  /** All alarms of `type`, or all when it is none. */
  list(type: number): Alarm[] {
    return this.#raised.filter((alarm) => type === AlarmType.none || alarm.type === type);
  }

  /** The active alarms, followed by those recently cleared in this process. */
  seen(): Iterable<Alarm> {
    return [...this.#raised, ...this.#cleared];
  }

  /** True while any member raised this type. */
  active(type: number): boolean {
    // Called forevery write, so avoid the closure in the usual case of no alarms.
    return this.#raised.length > 0 && this.#raised.some((alarm) => alarm.type === type);
  }

  /** True while this very member raised this type. */
  has(memberId: bigint, type: number): boolean {
    return this.#find(memberId, type) !== undefined;
  }

  #find(memberId: bigint, type: number): Alarm | undefined {
    return this.#raised.find((alarm) => alarm.memberId === memberId && alarm.type === type);
  }
}
