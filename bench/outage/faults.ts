/** The faults of the outage benchmark. */
import { setTimeout as sleep } from "node:timers/promises";
import { type HostedMember, leaderOf } from "./cluster.ts";
import {
  cutOff,
  reconnect,
  resetPeerConnections,
  setDeaf,
  setLinkBroken,
  setPacketLoss,
} from "./network.ts";

/** A fault outlasts the 7 s after which a server gives a request up. */
export const FAULT_MS = 12_000;
/** A fault that takes only a moment is repeated this often. */
const REPEATS = 6;
/** A cloud volume has spells of this latency. */
const SLOW_SYNC_MS = 400;
/** A stuttering process runs for `RUN_MS` of each `PERIOD_MS`, which causes no election. */
const RUN_MS = 50;
const PERIOD_MS = 500;
/** The syncs of a hung disk end within this time of each other. */
const HANG_STEP_MS = 50;
/** At this loss, TCP stalls for a second or more at a time, but an election is rare. */
const LOSS_PERCENT = 30;

/** The members' roles when a fault begins. */
export interface Roles {
  readonly members: readonly HostedMember[];
  readonly leader: HostedMember;
  readonly followers: readonly HostedMember[];
}

/** Waits for a leader, and returns the roles. */
export async function rolesOf(members: readonly HostedMember[]): Promise<Roles> {
  const leader = await leaderOf(members);
  return { members, leader, followers: members.filter((member) => member !== leader) };
}

/** For each placement of clients, the endpoints of each client. */
export const PLACEMENTS = {
  healthy: ({ followers }: Roles) => followers.map(({ address }) => [address]),
  all: ({ members }: Roles) => members.map(({ address }) => [address]),
  balanced: ({ members }: Roles) => [members.map(({ address }) => address)],
};

/** One row of the benchmark. */
export interface Fault {
  /** The name for `--faults`. */
  readonly name: string;
  readonly title: string;
  readonly slowsDisk?: boolean;
  /** Causes the fault. A fault that needs repeated action returns after about `FAULT_MS`. */
  inject(roles: Roles): Promise<void> | void;
  /** Ends a lasting fault. */
  heal?(roles: Roles): Promise<void> | void;
}

/** Runs `action` at even intervals within `FAULT_MS`, or later if an earlier run is slow. */
async function spread(times: number, action: (at: number) => Promise<void>): Promise<void> {
  for (let at = 0; at < times; at += 1) await Promise.all([action(at), sleep(FAULT_MS / times)]);
}

/** Holds each sync that begins within the next `hangMs` until the end of that time. */
export async function hangDisk(member: HostedMember, hangMs = FAULT_MS): Promise<void> {
  const endMs = performance.now() + hangMs;
  while (performance.now() < endMs) {
    member.delaySyncs(Math.ceil(endMs - performance.now()));
    await sleep(HANG_STEP_MS);
  }
  member.delaySyncs(0);
}

/** The faults after which the followers must elect another leader. */
export const LEADER_LOSSES: readonly Fault[] = [
  {
    name: "kill",
    title: "The leader is killed",
    inject: ({ leader }) => leader.signal("SIGKILL"),
    heal: ({ leader }) => leader.restart(),
  },
  {
    name: "freeze",
    title: "The leader freezes",
    inject: ({ leader }) => leader.signal("SIGSTOP"),
    heal: ({ leader }) => leader.signal("SIGCONT"),
  },
  {
    name: "cut",
    title: "The leader is cut off",
    inject: ({ leader }) => cutOff(leader.host),
    heal: ({ leader }) => reconnect(leader.host),
  },
];

/** Only a client's own timers, or those of its proxy, get past this fault. */
export const FOLLOWER_FREEZE: Fault = {
  name: "follower-freeze",
  title: "A follower freezes",
  inject: ({ followers }) => followers[0]!.signal("SIGSTOP"),
  heal: ({ followers }) => followers[0]!.signal("SIGCONT"),
};

/** Outages in two steps, which leave writes in the log without their members' knowledge. */
export const DOUBTFUL_OUTAGES: readonly Fault[] = [
  {
    name: "quorum",
    title: "Syncs take 20 ms, a follower is down, and the leader is killed for 8 s",
    slowsDisk: true,
    async inject({ members, leader, followers }) {
      for (const member of members) member.delaySyncs(20);
      followers[0]!.signal("SIGKILL");
      await sleep(1000);
      leader.signal("SIGKILL");
      await sleep(8000);
    },
    async heal({ members, leader, followers }) {
      for (const member of members) member.delaySyncs(0);
      await Promise.all([leader.restart(), followers[0]!.restart()]);
    },
  },
  {
    name: "deaf",
    title: "A follower hears nothing for 2.5 s, and is then cut off",
    async inject({ followers }) {
      const { host } = followers[0]!;
      setDeaf(host, true);
      await sleep(2500);
      cutOff(host);
      setDeaf(host, false);
      await sleep(FAULT_MS);
    },
    heal: ({ followers }) => reconnect(followers[0]!.host),
  },
];

/** Faults that need further tools, and run only if `--faults` names them. */
export const OPTIONAL_FAULTS: readonly Fault[] = [
  {
    name: "lossy",
    title: `The leader loses ${LOSS_PERCENT} % of the packets from its peers`,
    inject: ({ leader }) => setPacketLoss(leader.host, LOSS_PERCENT),
    heal: ({ leader }) => setPacketLoss(leader.host, 0),
  },
];

/** All faults, in the order of the table. */
export const FAULTS: readonly Fault[] = [
  ...LEADER_LOSSES,
  {
    name: "reset",
    title: `The leader's peer connections are reset ${REPEATS} times`,
    inject: ({ members }) =>
      spread(REPEATS, async () => resetPeerConnections((await leaderOf(members)).host)),
  },
  {
    name: "stutter",
    title: `The leader runs for ${RUN_MS} ms of every ${PERIOD_MS}`,
    inject: ({ leader }) =>
      spread(FAULT_MS / PERIOD_MS, async () => {
        leader.signal("SIGSTOP");
        await sleep(PERIOD_MS - RUN_MS);
        leader.signal("SIGCONT");
      }),
  },
  {
    name: "transfer",
    title: `The leader hands over ${REPEATS} times`,
    inject: ({ members }) =>
      spread(REPEATS, async () => {
        const leader = await leaderOf(members);
        await leader.moveLeader(members[(members.indexOf(leader) + 1) % members.length]!);
      }),
  },
  {
    name: "restart",
    title: "Each member is restarted in turn",
    inject: ({ members }) => spread(members.length, (at) => members[at]!.restart()),
  },
  {
    name: "leader-disk",
    title: `The leader's syncs take ${SLOW_SYNC_MS} ms`,
    slowsDisk: true,
    inject: ({ leader }) => leader.delaySyncs(SLOW_SYNC_MS),
    heal: ({ leader }) => leader.delaySyncs(0),
  },
  {
    name: "follower-disk",
    title: `A follower's syncs take ${SLOW_SYNC_MS} ms`,
    slowsDisk: true,
    inject: ({ followers }) => followers[0]!.delaySyncs(SLOW_SYNC_MS),
    heal: ({ followers }) => followers[0]!.delaySyncs(0),
  },
  {
    name: "leader-hang",
    title: "The leader's disk hangs",
    slowsDisk: true,
    inject: ({ leader }) => hangDisk(leader),
  },
  {
    name: "follower-hang",
    title: "A follower's disk hangs",
    slowsDisk: true,
    inject: ({ followers }) => hangDisk(followers[0]!),
  },
  {
    name: "follower-cut",
    title: "A follower is cut off",
    inject: ({ followers }) => cutOff(followers[0]!.host),
    heal: ({ followers }) => reconnect(followers[0]!.host),
  },
  {
    name: "link",
    title: "The link between the leader and a follower breaks",
    inject: ({ leader, followers }) => setLinkBroken([leader.host, followers[0]!.host], true),
    heal: ({ leader, followers }) => setLinkBroken([leader.host, followers[0]!.host], false),
  },
];
