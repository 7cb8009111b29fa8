// One member of three is alive and sick, and the clients list all members
// (docs/design/failover.md#redirects).
import type { Prng } from "../../../../src/base/prng.ts";
import type { CallEnd } from "./calls.ts";
import type { FaultTarget, Host } from "./fault-target.ts";

/** A member notices a cut within four ticks. Distant peers' last messages arrive a little later. */
const NOTICE_MS = 600;
/** No call may take longer. It allows for a hand-over or an election, and then a second attempt. */
const WAIT_MS_MAX = 5000;
/** The writes that the Go client does not repeat when their outcome is unknown. */
const WRITES = new Set(["Put", "Txn", "DeleteRange", "Compact"]);

/** The kinds of faults that `SickMember` causes. */
export const SICKNESSES = ["sick: hung disk", "sick: broken link", "sick: cut off"] as const;
type Sickness = (typeof SICKNESSES)[number];

/** Makes one member sick, and judges what each call notices of that. */
export class SickMember {
  readonly #target: FaultTarget;
  readonly #kind: Sickness;
  readonly #host: Host;
  readonly #beganMs: number;
  /** Ends a hang. The end of the run's faults heals the network. */
  readonly cure: () => void = () => {};

  constructor(target: FaultTarget, prng: Prng, kind: Sickness) {
    const { machines, hub, clock } = target;
    const host = machines[prng.below(machines.length)]!;
    const others = machines.filter((other) => other !== host);
    this.#target = target;
    this.#kind = kind;
    this.#host = host;
    this.#beganMs = clock.monotonicMs();
    if (kind === "sick: hung disk") {
      this.cure = host.machine.disk.faults.hang();
      return;
    }
    for (const { name } of kind === "sick: cut off" ? others : others.slice(1)) {
      hub.block(host.name, name);
      hub.block(name, host.name);
    }
  }

  /** Why a call should not have ended in this way, or null. */
  problemOf({ method, attempts, error }: CallEnd): string | null {
    const { atMs: beganMs } = attempts[0]!;
    const tookMs = this.#target.clock.monotonicMs() - beganMs;
    if (error === null && tookMs <= WAIT_MS_MAX) return null;
    if (attempts.some(({ replica }) => replica?.isInstallingSnapshot)) return null;
    const atSick = attempts.find(({ machine }) => machine === this.#host.machine);
    if (atSick !== undefined && this.#mayWait(method, atSick.atMs)) {
      if (error === null || WRITES.has(method)) return null;
    }
    const places = attempts.map(({ machine }) => machine?.name).join(", ");
    const call = `${method} of ${beganMs.toFixed(0)} ms at ${places}`;
    const fault = `${this.#host.name} is ${this.#kind} since ${this.#beganMs.toFixed(0)} ms`;
    return `${call} took ${tookMs.toFixed(0)} ms, error: ${error ?? "none"}; ${fault}`;
  }

  #mayWait(method: string, atMs: number): boolean {
    // A physical compaction asks for this member's own disk.
    if (this.#kind === "sick: hung disk") return method === "Compact";
    const isWrite = WRITES.has(method) || /LeaseGrant|LeaseRevoke/u.test(method);
    return this.#kind === "sick: cut off" && isWrite && atMs < this.#beganMs + NOTICE_MS;
  }
}
