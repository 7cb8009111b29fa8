import type { Prng } from "../../../../src/base/prng.ts";
import type { DiskQueue } from "../../../../src/platform/disk.ts";
import { victimOf } from "../../../../src/sim/cluster/nemesis-target.ts";
import {
  blackout,
  bridge,
  crash,
  type Fault,
  fault,
  hangingDisk,
  isolate,
  oneWay,
  partition,
  skew,
  slowDisk,
  slowLink,
  stall,
  randomCuts,
} from "../../../../src/sim/workload/nemeses.ts";
import { shortTerms } from "../../../../src/sim/workload/short-terms.ts";
import { type Draw, mix } from "../../../../src/sim/workload/timeline.ts";
import type { SimMember } from "../../sim-member.ts";
import { DISK_MS, type FaultTarget, type Host } from "./fault-target.ts";

/** Interval in ms between checks of whether the event that a fault waits for has happened. */
const LOOK_MS = 1;
/** Number of checks of whether a started member begins to catch up. */
const RELAPSE_LOOKS = 1500;
const DISK_ERRORS = ["EIO", "ENOSPC", "EROFS"] as const;

/** All writes of a disk fail for a while. If the member writes meanwhile, it must stop. */
function diskError(faultTarget: FaultTarget): Draw<Fault<SimMember>> {
  return fault("disk error", (_arena, prng) => {
    const host = victimOn(faultTarget, prng);
    if (host.running === null) return null;
    host.breakDisk(DISK_ERRORS[prng.below(DISK_ERRORS.length)]!, prng.below(60));
    return () => host.mendDisk();
  });
}

/**
 * The leader stands still for so long that another one is elected and leases end. Then it goes on.
 */
function longStall(faultTarget: FaultTarget): Draw<Fault<SimMember>> {
  const draw = fault<SimMember>("long stall", () => {
    const host = faultTarget.leader();
    if (host === null || host.isStalled) return null;
    host.stall();
    return () => host.resume();
  });
  return (prng) => ({ ...draw(prng), forMs: prng.between(3000, 7000) });
}

/** A member loses power, and loses it again while its disk writes what it has missed. */
function relapse(faultTarget: FaultTarget): Draw<Fault<SimMember>> {
  const { clock } = faultTarget;
  const again = (host: Host, lastIndex: number, looks: number, afterMs: number): void => {
    const { running } = host;
    if (running === null || looks === 0) return;
    if (running.replica.group.lastIndex === lastIndex) {
      clock.startTimer(LOOK_MS, () => again(host, lastIndex, looks - 1, afterMs));
      return;
    }
    clock.startTimer(afterMs, () => {
      if (host.running === null) return;
      host.crash("power");
      host.start();
    });
  };
  return fault("relapse", (_arena, prng) => {
    const host = victimOn(faultTarget, prng);
    if (host.running === null) return null;
    host.crash("power");
    const afterMs = prng.float() * 2 * DISK_MS.max;
    return () => {
      host.start();
      const lastIndex = host.running?.replica.group.lastIndex ?? 0;
      again(host, lastIndex, RELAPSE_LOOKS, afterMs);
    };
  });
}

/**
 * A follower is cut off while a new leader is elected. Then the new leader is cut off instead, and
 * the members that voted lose power. Their votes must have survived that.
 */
function changePlaces(faultTarget: FaultTarget): Draw<Fault<SimMember>> {
  const draw = fault<SimMember>("changed places", (_arena, prng) => {
    const leader = faultTarget.leader();
    const followers = faultTarget.machines.filter(
      (host) => host !== leader && host.running !== null,
    );
    if (leader === null || leader.running === null || followers.length === 0) return null;
    const { term } = leader.running.replica.group;
    const afterMs = prng.chance(0.5) ? 0 : prng.float() * DISK_MS.max;
    const away = followers[prng.below(followers.length)]!;
    let heal = cutOff(faultTarget, away);
    let isOver = false;
    losePower([leader]);
    const change = (next: Host): void => {
      heal();
      heal = cutOff(faultTarget, next);
      losePower(faultTarget.machines.filter((host) => host !== away && host !== next));
    };
    const look = (): void => {
      if (isOver || faultTarget.isCalm) return;
      const next = faultTarget.machines.find(({ running }) => {
        return running?.replica.group.isLeader === true && running.replica.group.term > term;
      });
      faultTarget.clock.startTimer(next === undefined ? LOOK_MS : afterMs, () => {
        if (next === undefined) look();
        else if (!isOver && !faultTarget.isCalm) change(next);
      });
    };
    look();
    return () => {
      isOver = true;
      heal();
    };
  });
  return (prng) => ({ ...draw(prng), forMs: prng.between(3000, 7000) });
}

/**
 * The leader is replaced while the answers of the other voters are still on their way to it. Some
 * learners hear only from it. So for a moment it gets read requests and confirmations, although
 * its successor commits writes. The successor often hands the leadership back.
 */
export function unnoticedSuccessor(faultTarget: FaultTarget): Draw<Fault<SimMember>> {
  const { clock, hub } = faultTarget;
  const draw = fault<SimMember>("unnoticed successor", (_arena, prng) => {
    const leader = faultTarget.leader();
    const others = faultTarget.machines.filter((host) => host !== leader && host.running !== null);
    const voters = others.filter((host) => !host.isLearner);
    if (leader === null || voters.length === 0) return null;
    const successor = voters[prng.below(voters.length)]!;
    const misled = others.filter((host) => host.isLearner && prng.chance(0.7));
    const delayMs = prng.between(50, 300);
    const heals = misled.map((host) => cutOff(faultTarget, host, voters));
    for (const { name } of voters) hub.slow(name, leader.name, delayMs);
    const hasten = (): void => {
      for (const { name } of voters) hub.slow(name, leader.name, 0);
    };
    const timers = [clock.startTimer(delayMs, () => handOver(leader, successor))];
    if (prng.chance(0.6)) {
      const handBack = (): void => {
        hasten();
        handOver(successor, leader);
      };
      timers.push(clock.startTimer(5 * delayMs, handBack));
    }
    return () => {
      for (const timer of timers) clock.cancelTimer(timer);
      for (const heal of heals) heal();
      hasten();
    };
  });
  return (prng) => ({ ...draw(prng), forMs: prng.between(1000, 2500) });
}

function handOver({ running }: Host, to: Host): void {
  const id = to.running?.replica.start.memberId;
  if (id === undefined) return;
  running?.process.complete(() => running.replica.group.transferLeadership(id));
}

/** Crashes machines with a loss of power and starts them again at once. */
function losePower(hosts: readonly Host[]): void {
  const running = hosts.filter((host) => host.running !== null);
  for (const host of running) host.crash("power");
  for (const host of running) host.start();
}

/** Cuts a machine off from `hosts`. Returns a function that restores its connections. */
function cutOff(
  faultTarget: FaultTarget,
  { name }: Host,
  hosts = faultTarget.machines,
): () => void {
  const others = hosts.map((host) => host.name).filter((other) => other !== name);
  const ways = others.flatMap((other) => [[name, other] as const, [other, name] as const]);
  for (const [from, to] of ways) faultTarget.hub.block(from, to);
  return () => {
    for (const [from, to] of ways) faultTarget.hub.unblock(from, to);
  };
}

/**
 * The syncs of one queue of a disk are so slow that the member's files drift far apart. At the end
 * that machine often loses power, and sometimes all do.
 */
function slowQueue(faultTarget: FaultTarget, queue: DiskQueue): Draw<Fault<SimMember>> {
  return fault(`slow ${queue} queue`, (_arena, prng) => {
    const host = victimOn(faultTarget, prng);
    const { syncDelayMs } = host.machine.disk.faults;
    syncDelayMs[queue] = prng.between(50, 1500);
    const ending = prng.below(3);
    return () => {
      syncDelayMs[queue] = 0;
      losePower([[], [host], faultTarget.machines][ending]!);
    };
  });
}

/** Breaks all connections of a machine. */
function reset(faultTarget: FaultTarget): Draw<Fault<SimMember>> {
  return fault("reset", (_arena, prng) => {
    const { name } = victimOn(faultTarget, prng);
    for (const other of faultTarget.machines) faultTarget.hub.reset(name, other.name);
    return () => {};
  });
}

function victimOn(faultTarget: FaultTarget, prng: Prng): Host {
  const { name } = victimOf(faultTarget, prng);
  return faultTarget.machines.find((host) => host.name === name)!;
}

/** The kinds of faults in a cluster simulation. */
export const CLUSTER_FAULTS: readonly string[] = [
  ...["kill", "power", "relapse", "changed places", "blackout", "stall", "long stall", "skew"],
  ...["isolation", "partition", "one-way cut", "bridge", "random cuts", "slow link", "reset"],
  ...[
    "disk error",
    "slow disk",
    "slow log queue",
    "slow data queue",
    "hanging disk",
    "short terms",
  ],
];

/**
 * Draws a fault. Crashed, stalled and isolated machines are more frequent than other faults.
 * `isSkewed`: clocks may run at other speeds; as few runs allow that, such faults come often there.
 */
export function clusterFaults(faultTarget: FaultTarget, isSkewed: boolean): Draw<Fault<SimMember>> {
  const often = [crash<SimMember>("kill"), crash<SimMember>("power"), stall<SimMember>()];
  often.push(
    longStall(faultTarget),
    relapse(faultTarget),
    changePlaces(faultTarget),
    isolate(),
    diskError(faultTarget),
    slowQueue(faultTarget, "log"),
  );
  const rarely = [
    blackout<SimMember>(),
    slowDisk<SimMember>(),
    hangingDisk<SimMember>(),
    slowQueue(faultTarget, "data"),
    reset(faultTarget),
  ];
  rarely.push(partition(), oneWay(), bridge(), randomCuts(), slowLink());
  const hurried = isSkewed ? [skew<SimMember>(), shortTerms<SimMember>()] : [];
  return mix(
    ...hurried.map((draw) => [6, draw] as const),
    ...often.map((draw) => [2, draw] as const),
    ...rarely.map((draw) => [1, draw] as const),
  );
}
