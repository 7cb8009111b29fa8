/** Gives a cluster a large database. */
import { Client } from "../../src/client/index.ts";
import { load } from "../loader.ts";
import { requireVerified } from "../round.ts";
import { type HostedMember, leaderOf } from "./cluster.ts";
import { rolesOf } from "./faults.ts";

/** The time limits only guard against a hang. */
const FILL = { workload: "preload", conns: 8, inflight: 4, "timeout-ms": 60_000, seconds: 900 };

interface Filling {
  readonly megabytes: number;
  readonly valueBytes: number;
  /** Other clients write too, so the rise of the revision cannot be checked exactly. */
  readonly hasOtherWriters?: boolean;
}

/** Writes the data. A second call overwrites the same keys. */
export async function fill(members: readonly HostedMember[], data: Filling): Promise<void> {
  const { address } = await leaderOf(members);
  const keys = Math.ceil((data.megabytes * 1e6) / data.valueBytes);
  const shared = data.hasOtherWriters === true ? 1 : 0;
  requireVerified(await load({ addr: address, keys, shared, value: data.valueBytes, ...FILL }));
}

/** Writes the data behind as much free space, so that a defragmentation has to move all of it. */
export async function fragment(members: readonly HostedMember[], data: Filling): Promise<void> {
  await fill(members, data);
  await fill(members, data);
  const { followers } = await rolesOf(members);
  using client = new Client({ endpoints: [followers[0]!.address], timeoutMs: FILL["timeout-ms"] });
  const { header } = await client.kv.put("last", "write");
  await client.kv.compact(header.revision, { physical: true });
}
