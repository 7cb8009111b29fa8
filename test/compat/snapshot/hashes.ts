import path from "node:path";
import { Prng } from "../../../src/base/prng.ts";
import { Client } from "../../../src/client/index.ts";
import { startServer } from "../ctl/servers.ts";
import { type WriteMix, writeAtRandom } from "../random-writes.ts";
import { expectEqual } from "../utl/started.ts";
import { needProgram, SKEIN } from "../utl/tools.ts";

/** One at a time, so that both servers give a write the same revision. */
const WRITES: WriteMix = { keys: 30, largeValueBytes: 9000, largeOneIn: 50, atOnce: 1 };
/** No lease expires during a run. */
const LEASE_SECONDS = 3600;
/** Where the history is compacted, one after the other. */
const COMPACTIONS = ["anywhere", "tombstones", "newest"] as const;

/** A server's answer to HashKV, with a description of the question. */
interface Answer {
  readonly asked: string;
  /** The hash with its revisions, or the text of the refusal. */
  readonly said: readonly number[] | string;
}

/**
 * Gives etcd and Skein the same puts, deletes, transactions and leases, and compares HashKV at
 * every revision, before and after each of several compactions. Compacted revisions must be refused
 * by both. `writes`: number of random writes between two compactions. Returns a summary.
 * @throws Error with the first difference.
 */
export async function compareHashes(dir: string, writes: number, seed: number): Promise<string> {
  const etcd = { label: "etcd", command: needProgram("etcd", "3.7"), prefix: [] };
  const answersOf = async (program: typeof SKEIN): Promise<readonly Answer[]> => {
    const server = await startServer(program, [], path.join(dir, `hashes-${program.label}`));
    const client = new Client({ endpoints: [server.endpoint], timeoutMs: 60_000 });
    try {
      return await play(client, writes, new Prng(seed));
    } finally {
      client.close();
      await server.stop();
    }
  };
  const theirs = await answersOf(etcd);
  const ours = await answersOf(SKEIN);
  for (const [at, answer] of theirs.entries()) expectEqual("HashKV", ours[at], answer);
  expectEqual("number of answers", ours.length, theirs.length);
  const refusals = ours.filter(({ said }) => typeof said === "string").length;
  return `HashKV at every revision: ${ours.length - refusals} equal, ${refusals} refused by both`;
}

async function play(client: Client, writes: number, prng: Prng): Promise<readonly Answer[]> {
  const answers: Answer[] = [];
  let compacted = 0;
  const askAll = async (newest: number): Promise<void> => {
    for (let revision = 0; revision <= newest; revision += 1) {
      answers.push(await ask(client, revision, compacted));
    }
  };
  for (const [stage, place] of COMPACTIONS.entries()) {
    const revoked = await putWithLease(client, BigInt(2 * stage + 1), prng);
    await writeAtRandom(client, prng, writes / 2, WRITES);
    await putWithLease(client, revoked + 1n, prng);
    await client.lease.revoke(revoked);
    const tombstones = await revisionOf(client);
    await writeAtRandom(client, prng, writes / 2, WRITES);
    const newest = await revisionOf(client);
    await askAll(newest);
    const anywhere = compacted + 1 + prng.below(newest - compacted);
    compacted = { anywhere, tombstones, newest }[place];
    await client.kv.compact(compacted, { physical: true });
    await askAll(newest);
  }
  return answers;
}

/** Grants a lease for two keys of its own and one that others write, too. Returns its `id`. */
async function putWithLease(client: Client, id: bigint, prng: Prng): Promise<bigint> {
  await client.lease.grant(LEASE_SECONDS, { id });
  for (const key of [`leased ${id} b`, `leased ${id} a`, `key ${prng.below(WRITES.keys)}`]) {
    await client.kv.put(key, "leased", { lease: id });
  }
  return id;
}

async function revisionOf(client: Client): Promise<number> {
  return (await client.kv.range("x")).header.revision;
}

/** Revision 0 means the newest. @throws Error when a revision above `compacted` has no hash. */
async function ask(client: Client, revision: number, compacted: number): Promise<Answer> {
  const asked = `revision ${revision}, compacted at ${compacted}`;
  try {
    const { hash, compactRevision, hashRevision } = await client.maintenance.hashKv({ revision });
    return { asked, said: [hash, compactRevision, hashRevision] };
  } catch (error) {
    if (revision === 0 || revision > compacted) throw error;
    return { asked, said: String(error) };
  }
}
