// A TTL node is refreshed at an instance whose wall clock disagrees with the janitor's.

import { Code, CreateMode, Op } from "../../../src/programs/zookeeper/protocol/codes.ts";
import { OPEN } from "../../../src/programs/zookeeper/testing/peer.ts";
import { Violation } from "../seeds/violation.ts";
import { SimZkClient } from "./client.ts";
import type { ZkWorld } from "./world.ts";

const TTL_MS = 4000;
const SKEW_MS = 60_000;
/** The interval of the janitor's checks, and the time for its write. */
const LATENESS_MS_MAX = 1500;

/** Whose clock is wrong. A new janitor has not seen the last refresh. */
export const SKEWS = ["writer behind", "janitor ahead", "new janitor ahead"] as const;

/**
 * Needs a healthy cluster. Restarts `z0` and `z1`, and stops `z2`.
 * @throws Violation if the node goes before its TTL has passed, or stays much longer.
 */
export async function checkSkew(world: ZkWorld, skew: (typeof SKEWS)[number]): Promise<void> {
  const [janitor, other] = world.instances;
  for (const each of world.instances) if (each.running !== null) each.crash("kill");
  const start = async (instance: typeof janitor): Promise<SimZkClient> => {
    instance.start();
    const client = new SimZkClient(world, `ttl-${instance.name}`, 30_000, [instance.name]);
    await world.until(() => client.isConnected);
    return client;
  };
  const isWriterBehind = skew === "writer behind";
  world.skewsMs.set(
    isWriterBehind ? other.name : janitor.name,
    isWriterBehind ? -SKEW_MS : SKEW_MS,
  );
  const reader = await start(janitor);
  await world.until(() => janitor.running!.instance!.isJanitor);
  const writer = await start(other);
  const isLate = skew === "new janitor ahead";
  // The TTL must outlast the leases of the killed instances.
  const ttlMs = isLate ? 5 * TTL_MS : TTL_MS;
  await writer.call([Op.createTtl, "/ttl", "", OPEN, CreateMode.ttl, BigInt(ttlMs)]);
  let refreshedMs = 0;
  for (let left = 8; left > 0; left--) {
    await world.sleep(TTL_MS / 4);
    refreshedMs = world.clock.monotonicMs();
    await writer.call([Op.setData, "/ttl", "", -1]);
  }
  if (isLate) {
    await world.sleep(TTL_MS);
    for (const each of [janitor, other]) each.crash("kill");
    janitor.start();
  }
  const isGone = async () => (await reader.call([Op.exists, "/ttl", false]))?.code === Code.noNode;
  await world.until(isGone, ttlMs + LATENESS_MS_MAX);
  if (world.clock.monotonicMs() - refreshedMs < ttlMs) {
    throw new Violation("answer", `a TTL node has gone early: ${skew}`);
  }
}
