/** The faults that the consumers go through. The first member is always the sick one. */
import { setTimeout as sleep } from "node:timers/promises";
import { hangDisk } from "../../../bench/outage/faults.ts";
import { cutOff, reconnect } from "../../../bench/outage/network.ts";
import type { Effect } from "./record.ts";
import type { Stage } from "./stage.ts";

/** A member holds a stream that has a token for 7 s. This leaves room for a slow machine. */
const LONG_MS = 15_000;
/** With a hold of 100 ms and its own pauses, the Go client has used 100 attempts after 21 s. */
const HANG_MS = 32_000;
/** This is several times what a member may apply ahead of its disk. */
const HANG_MEGABYTES = 25;
/** etcd's threshold lies between 3 and 5 s, and a member begins to redirect before 2 s. */
const HICCUP_SECONDS = [1, 2, 2.5, 3, 4];

/** One fault. It lasts until `inject` has returned and `lastsMs` have passed. */
export interface ConsumerFault {
  /** The name for `--only`. */
  readonly name: string;
  readonly effect: Effect;
  readonly lastsMs: number;
  readonly hitsLeader?: boolean;
  readonly hasUsers?: boolean;
  /** After the watches were created, one user loses its role, and another gets a new password. */
  readonly changesUsers?: boolean;
  readonly hasPuts?: boolean;
  /** The size `ci` has only these faults. */
  readonly isInSample?: boolean;
  inject(stage: Stage): Promise<unknown> | void;
  heal?(stage: Stage): void;
}

const CUT = {
  inject: ({ sick }: Stage) => cutOff(sick.host),
  heal: ({ sick }: Stage) => reconnect(sick.host),
};
const LONG_CUT = { ...CUT, effect: "long cut", lastsMs: LONG_MS } as const;
const LOST_QUORUM = {
  effect: "lost quorum",
  lastsMs: LONG_MS,
  inject: ({ members }: Stage) => members.forEach(({ host }) => cutOff(host)),
  heal: ({ members }: Stage) => members.forEach(({ host }) => reconnect(host)),
} as const;

function hiccup(role: "follower" | "leader", seconds: number): ConsumerFault {
  return {
    ...CUT,
    name: `${role}-hiccup-${seconds}s`,
    effect: "hiccup",
    lastsMs: seconds * 1000,
    hitsLeader: role === "leader",
  };
}

/** All faults. Those with users come last, because authentication then stays on. */
export const CONSUMER_FAULTS: readonly ConsumerFault[] = [
  ...HICCUP_SECONDS.map((seconds) => hiccup("follower", seconds)),
  ...HICCUP_SECONDS.map((seconds) => hiccup("leader", seconds)),
  { ...LONG_CUT, name: "follower-cut", isInSample: true },
  { ...LONG_CUT, name: "leader-cut", hitsLeader: true },
  { ...LOST_QUORUM, name: "lost-quorum", isInSample: true },
  {
    name: "rolling-restart",
    effect: "restarts",
    lastsMs: 0,
    async inject({ members }) {
      for (const member of members) await member.restart();
    },
  },
  {
    name: "hung-disk",
    effect: "none",
    lastsMs: HANG_MS,
    hasPuts: true,
    async inject(stage) {
      // The pause lets the first sync meet the hang.
      const filling = sleep(100).then(() => stage.putMegabytes("/filler/", HANG_MEGABYTES));
      await Promise.all([hangDisk(stage.sick, HANG_MS), filling]);
    },
  },
  { ...hiccup("follower", 2), name: "users-hiccup", hasUsers: true },
  { ...LONG_CUT, name: "users-cut", hasUsers: true },
  { ...LONG_CUT, name: "users-changed-cut", hasUsers: true, changesUsers: true },
  { ...LOST_QUORUM, name: "users-changed-lost-quorum", hasUsers: true, changesUsers: true },
];
