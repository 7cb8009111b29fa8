import type { Prng } from "../../../../src/base/prng.ts";
import { pollUntil } from "../../../../src/platform/sched/retry.ts";
import type { Tally } from "../../seeds/tally.ts";
import type { Machine } from "../world.ts";
import type { FaultTarget, Host } from "./fault-target.ts";

const LOOK_MS = 20;
/** The longest illness outlasts the time-out of a request, so that waiting it out is a failure. */
const ILLNESS_MS = { min: 100, max: 9000 } as const;
/** The next illness begins within this time. Of two, the second often meets an election. */
const GAP_MS_MAX = 1500;

/** Makes `host` ill, and returns the function that cures it. */
type Illness = (host: Host, target: FaultTarget, prng: Prng) => () => void;

const ILLNESSES: Readonly<Record<string, Illness>> = {
  "minority killed": (host) => {
    host.crash("kill");
    return () => host.start();
  },
  "minority stopped": (host, { clock }) => {
    let isCured = false;
    const exit = (): void => {
      host.crash("kill");
      host.isStopping = false;
      if (isCured) host.start();
    };
    host.isStopping = true;
    host.running!.host.close(() => clock.startTimer(0, exit));
    return () => {
      isCured = true;
      host.start();
    };
  },
  "minority frozen": (host) => {
    host.stall();
    return () => host.resume();
  },
  "minority stutters": (host, target) => {
    const stop = repeat(target, () => {
      if (host.isStalled) host.resume();
      else host.stall();
      return host.isStalled ? 450 : 50;
    });
    return () => {
      stop();
      host.resume();
    };
  },
  "minority cut off": ({ name }, { hub, machines }, prng) => {
    const others = machines.map((other) => other.name).filter((other) => other !== name);
    const outgoing = others.map((other) => [name, other] as const);
    const incoming = others.map((other) => [other, name] as const);
    const ways = [outgoing, incoming, [...outgoing, ...incoming]][prng.below(3)]!;
    for (const [from, to] of ways) hub.block(from, to);
    return () => ways.forEach(([from, to]) => hub.unblock(from, to));
  },
  "minority reset": (host, target, prng) =>
    repeat(target, () => {
      for (const other of target.machines) target.hub.reset(host.name, other.name);
      return prng.between(1, 2000);
    }),
  "minority's disk slow": (host, _target, prng) => {
    host.slowDisk(prng.between(5, 400));
    return () => host.slowDisk(1);
  },
  "minority's disk broken": (host, _target, prng) => {
    host.breakDisk("EIO", prng.below(60));
    return () => host.mendDisk();
  },
};

/** The kinds of faults that `SickMinority` causes. */
export const MINORITY_FAULTS: readonly string[] = Object.keys(ILLNESSES);

/** Calls `step` now, and again after the ms that it returns. Returns the function that stops it. */
function repeat({ clock }: FaultTarget, step: () => number): () => void {
  const next = (): void => void (timer = clock.startTimer(step(), next));
  let timer = clock.startTimer(0, next);
  return () => clock.cancelTimer(timer);
}

/**
 * A nemesis that makes one member of three, or two of five, ill. It waits for their recovery
 * before it chooses the next ones, so no request may fail at the other members.
 */
export class SickMinority {
  readonly #target: FaultTarget;
  readonly #prng: Prng;
  readonly #tally: Tally;
  readonly #without: readonly string[];
  /** When each machine recovered from its last illness; Infinity until it has. */
  readonly #recoveredMs = new Map<Machine, number>();
  readonly #cures = new Set<() => void>();

  constructor(target: FaultTarget, prng: Prng, tally: Tally, without: readonly string[]) {
    this.#target = target;
    this.#prng = prng;
    this.#tally = tally;
    this.#without = without;
  }

  /** True if `machine` has had no fault from `sinceMs` until now. */
  isHealthy(machine: Machine, sinceMs: number): boolean {
    return (this.#recoveredMs.get(machine) ?? 0) <= sinceMs;
  }

  /** Causes faults until the target is calm. Returns the function that ends the current ones. */
  start(): () => void {
    const sickMax = Math.floor(this.#target.machines.length / 2);
    for (let count = 0; count < sickMax; count += 1) this.#strikeLater();
    return () => this.#cures.forEach((cure) => cure());
  }

  #strikeLater(): void {
    this.#target.clock.startTimer(this.#prng.below(GAP_MS_MAX), () => this.#strike());
  }

  #strike(): void {
    const target = this.#target;
    const { clock } = target;
    const prng = this.#prng.fork();
    const kind = MINORITY_FAULTS[prng.below(MINORITY_FAULTS.length)]!;
    if (target.isCalm) return;
    if (this.#without.includes(kind)) return this.#strikeLater();
    const healthy = target.machines.filter((host) =>
      this.isHealthy(host.machine, clock.monotonicMs()),
    );
    const leader = healthy.find(({ running }) => running!.replica.group.isLeader);
    const host =
      leader !== undefined && prng.chance(0.75) ? leader : healthy[prng.below(healthy.length)]!;
    this.#tally.count(kind);
    this.#recoveredMs.set(host.machine, Number.POSITIVE_INFINITY);
    const end = ILLNESSES[kind]!(host, target, prng);
    const cure = (): void => {
      if (!this.#cures.delete(cure)) return;
      end();
      this.#awaitRecovery(host);
    };
    this.#cures.add(cure);
    clock.startTimer(ILLNESS_MS.min + prng.float() ** 2 * ILLNESS_MS.max, cure);
  }

  /** A member has recovered when it has applied a new entry, and reaches all healthy members. */
  #awaitRecovery(host: Host): void {
    const { clock, machines } = this.#target;
    const lastIndex = Math.max(
      ...machines.map(({ running }) => running?.replica.group.lastIndex ?? 0),
    );
    const hasRecovered = (): boolean => {
      const { running } = host;
      if (running === null || host.isStopping) return false;
      if (running.replica.group.appliedIndex <= lastIndex) return false;
      const others = machines.filter(({ machine }) => this.isHealthy(machine, clock.monotonicMs()));
      return others.every((other) => hears(host, other) && hears(other, host));
    };
    const isOver = (): boolean => this.#target.isCalm || hasRecovered();
    pollUntil(clock, LOOK_MS, isOver, () => {
      if (this.#target.isCalm) return;
      this.#recoveredMs.set(host.machine, clock.monotonicMs());
      this.#strikeLater();
    });
  }
}

function hears(listener: Host, speaker: Host): boolean {
  return listener.running!.transport.failureOf(speaker.running!.replica.group.id) === "";
}
