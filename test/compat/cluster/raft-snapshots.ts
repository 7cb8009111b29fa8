import { Client, EtcdError } from "../../../src/client/index.ts";
import { waitFor } from "../../until.ts";
import type { Process } from "./processes.ts";

/** Time limit of a call; longer than a member itself lets a request wait. */
export const CALL_MS = 10_000;
const STATUS_MS = 1000;

/** Returns the member that reports itself as the leader, or null when none does. */
export async function leaderOf(members: readonly Process[]): Promise<Process | null> {
  for (const member of members) {
    if (member.child === null) continue;
    const isLeader = await ask(member, STATUS_MS, async (client) => {
      const { header, leader } = await client.maintenance.status();
      return leader !== 0n && leader === header.memberId;
    }).catch(notNow);
    if (isLeader === true) return member;
  }
  return null;
}

/**
 * Waits until all members have reached `revision`, and compares their hashes at it. @throws Error
 * when they differ.
 */
export async function agree(members: readonly Process[], revision: number): Promise<void> {
  const hashes = await Promise.all(
    members.map((member) =>
      waitFor(`revision ${revision} at ${member.name}`, () =>
        ask(member, CALL_MS, async (client) => {
          if ((await client.maintenance.status()).header.revision < revision) return null;
          return (await client.maintenance.hashKv({ revision })).hash;
        }),
      ),
    ),
  );
  if (new Set(hashes).size !== 1) throw new Error(`hashes at ${revision}: ${hashes.join(", ")}`);
}

/** Calls just this member, on a connection of its own. */
export async function ask<T>(
  { endpoint, credentials }: Process,
  timeoutMs: number,
  what: (client: Client) => Promise<T>,
): Promise<T> {
  const client = new Client({ endpoints: [endpoint], timeoutMs, ...credentials });
  try {
    return await what(client);
  } finally {
    client.close();
  }
}

/** An error from a member that is not ready counts as nothing found yet. */
export function notNow(error: unknown): null {
  if (error instanceof EtcdError) return null;
  throw error;
}
