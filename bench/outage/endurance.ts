/** Two long checks on one cluster: many losses of the leader, and a shortage of CPU. */
import { spawn } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { type HostedMember, leaderOf } from "./cluster.ts";
import { type Fault, PLACEMENTS, rolesOf } from "./faults.ts";
import {
  describeErrors,
  describeWrong,
  duration,
  failedOf,
  longestMs,
  meanMs,
  SLOW_MS,
  watchDelayMs,
  wrongWrites,
} from "./figures.ts";
import { type Observations, underLoad } from "./load.ts";

/** A fault begins at a random moment within this time, so that it meets each phase of a request. */
const JITTER_MS = 200;
/** The core that starved members share with the busy loops. */
export const STARVED_CORE = 0;

/** Prints what the clients have seen. */
export function report(name: string, { requests, lostSessions }: Observations): void {
  const failed = `${failedOf(requests).length} of ${requests.length} requests failed`;
  const longest = duration(longestMs(requests, "waitMs"));
  const answered = requests.filter(({ error }) => error === undefined);
  const slowCount = answered.filter(({ waitMs }) => waitMs > SLOW_MS).length;
  const slow = `${slowCount} took over ${duration(SLOW_MS)}`;
  const waits = `longest wait ${longest}, mean ${duration(meanMs(requests))}`;
  const watches = `longest watch delay ${duration(watchDelayMs(answered))}`;
  console.log(`${name}: ${failed}, ${slow}, ${lostSessions} sessions lost, ${waits}, ${watches}`);
  for (const line of describeErrors(requests)) console.log(line);
}

/** Prints the writes that were lost or doubled, and returns true if there are none. */
export async function checkWrites(
  members: readonly HostedMember[],
  seen: Observations,
): Promise<boolean> {
  const stores = await Promise.all(members.map((member) => member.keys()));
  const lines = describeWrong(wrongWrites(seen.requests, stores));
  console.log(lines.join("\n") || "No write was lost or doubled.");
  return lines.length === 0;
}

/**
 * Takes the leader away `rounds` times. The old leader returns under load as soon as it has a
 * successor. Returns whether the clients of the other members saw no error and no wrong write.
 */
export async function repeatFailovers(
  members: readonly HostedMember[],
  { generator, faults, rounds }: { generator: string; faults: readonly Fault[]; rounds: number },
): Promise<boolean> {
  const all: Observations[] = [];
  for (let round = 0; round < rounds; round += 1) {
    const fault = faults[round % faults.length]!;
    const roles = await rolesOf(members);
    const seen = await underLoad(generator, PLACEMENTS.healthy(roles), async () => {
      await sleep(Math.random() * JITTER_MS);
      await fault.inject(roles);
      await leaderOf(roles.followers);
      await fault.heal?.(roles);
      await roles.leader.untilReady();
    });
    report(`${round + 1}. ${fault.name} m${roles.leader.host}`, seen);
    all.push(seen);
  }
  const total = {
    requests: all.flatMap(({ requests }) => requests),
    lostSessions: all.reduce((sum, { lostSessions }) => sum + lostSessions, 0),
  };
  report(`All ${rounds} rounds`, total);
  const isRight = await checkWrites(members, total);
  return isRight && failedOf(total.requests).length === 0 && total.lostSessions === 0;
}

/**
 * Runs busy loops on `STARVED_CORE`, to which the members must be pinned. Returns whether no leader
 * has handed over and no write was wrong.
 */
export async function starve(
  members: readonly HostedMember[],
  { generator, minutes, loops }: { generator: string; minutes: number; loops: number },
): Promise<boolean> {
  const read = (name: string) => Promise.all(members.map((member) => member.metric(name)));
  const before = await read("etcd_server_leader_changes_seen_total");
  const seen = await underLoad(generator, PLACEMENTS.all(await rolesOf(members)), async () => {
    const args = ["-c", String(STARVED_CORE), "sh", "-c", "while :; do :; done"];
    const busy = Array.from({ length: loops }, () => spawn("taskset", args, { stdio: "ignore" }));
    await sleep(minutes * 60_000);
    for (const child of busy) child.kill();
  });
  report(`${minutes} minutes beside ${loops} busy loops`, seen);
  const after = await read("etcd_server_leader_changes_seen_total");
  const handOvers = (await read("skein_server_leader_transfers_total")).reduce((a, b) => a + b);
  const isCounted = !Number.isNaN(handOvers);
  console.log(`Changes of leader: ${Math.max(...after.map((count, at) => count - before[at]!))}`);
  console.log(`Hand-overs: ${isCounted ? handOvers : "this server does not count them"}`);
  return (await checkWrites(members, seen)) && (!isCounted || handOvers === 0);
}
