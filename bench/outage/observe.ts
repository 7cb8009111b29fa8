/** Warms a cluster up, and records what its clients notice of one fault. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { load } from "../loader.ts";
import type { HostedMember } from "./cluster.ts";
import { type Fault, FAULT_MS, PLACEMENTS, rolesOf } from "./faults.ts";
import { type Outcome, wrongWrites } from "./figures.ts";
import { OBJECT_BYTES, underLoad } from "./load.ts";
import { peerBytes } from "./network.ts";

/** A burst of requests that makes V8 compile their code. The light load would need a minute. */
const BURST = { count: 4000, keys: 1000, shared: 1, conns: 6, inflight: 48, verify: 0 };
/** The load runs this long before a fault, so that its connections are open. */
const LEAD_IN_MS = 4000;

/** Sends a burst of puts and one of gets to all members. */
export async function warmUp(members: readonly HostedMember[]): Promise<void> {
  const addr = members.map(({ address }) => address).join();
  for (const workload of ["put", "range"]) await load({ addr, workload, ...BURST });
}

/** Causes `fault` under one client of all members, heals it, and checks each member's keys. */
export async function observeFault(
  generator: string,
  members: readonly HostedMember[],
  fault: Fault,
): Promise<Omit<Outcome, "server">> {
  await warmUp(members);
  const roles = await rolesOf(members);
  let beganMs = 0;
  let sentBytes = 0;
  let healing: Promise<void> | void = undefined;
  const work = async (): Promise<void> => {
    await sleep(LEAD_IN_MS);
    const { isLeader } = await roles.leader.status();
    assert(isLeader, "the leader has changed before the fault: use a quieter machine");
    const bytesBefore = peerBytes();
    beganMs = Date.now();
    await Promise.all([fault.inject(roles), sleep(FAULT_MS)]);
    sentBytes = peerBytes() - bytesBefore;
    // The load ends now, and the open requests go on while the fault heals.
    healing = fault.heal?.(roles);
  };
  const seen = await underLoad(generator, PLACEMENTS.balanced(roles), work, {
    valueBytes: OBJECT_BYTES,
  });
  await Promise.resolve(healing);
  const stores = await Promise.all(members.map((member) => member.keys()));
  return {
    fault: fault.title,
    clients: "balanced",
    requests: seen.requests.map((request) => ({ ...request, dueMs: request.dueMs - beganMs })),
    lostSessions: seen.lostSessions,
    peerBytes: sentBytes,
    wrong: wrongWrites(seen.requests, stores),
  };
}
