import { setTimeout as sleep } from "node:timers/promises";
import { field, parse } from "../../errors/proto-writer.ts";
import { numberIn, type Side } from "../side.ts";
import { CALLS } from "../steps.ts";
import type { Both } from "../watching/stream-pair.ts";

const MOVE_PATH = "/etcdserverpb.Maintenance/MoveLeader";
const PATIENCE_MS = 60_000;
const POLL_MS = 50;
const NOTHING = new Uint8Array(0);

/** What the members of a cluster report about themselves. */
interface Cluster {
  readonly side: Side;
  readonly ids: readonly bigint[];
  /** The leader's id; 0 while the members do not agree on it. */
  readonly leader: bigint;
  readonly term: bigint;
  /**
   * True when all databases contain the expected version. It is part of `Status` and of
   * hashes, and an etcd may write it only four seconds after its start.
   */
  readonly isMarked: boolean;
}

/**
 * Brings both clusters, or single servers, into the same state: led by their first member, in the
 * same term, with the version in all databases. Their answers are then equal byte by byte, and a
 * run can be repeated. Moving the leader raises the term. @throws Error when that does not succeed
 * within a minute.
 */
export async function align(sides: Both<Side>, series: string): Promise<void> {
  const endMs = performance.now() + PATIENCE_MS;
  for (;;) {
    const clusters = (await Promise.all(sides.map((side) => look(side, series)))) as [
      Cluster,
      Cluster,
    ];
    const moves = nextLeaders(clusters);
    await Promise.all(clusters.map((cluster, at) => lead(cluster, moves[at]!)));
    const isDone = clusters.every(({ ids, leader, isMarked }) => leader === ids[0] && isMarked);
    if (isDone && moves.every((move) => move === null)) return;
    if (performance.now() > endMs)
      throw new Error("timed out waiting for the clusters to get into one state");
    await sleep(POLL_MS);
  }
}

/**
 * For each cluster, the id of the member that should lead next; null when nothing is to be done
 * now.
 */
function nextLeaders([one, other]: Both<Cluster>): Both<bigint | null> {
  const [first] = one.ids as [bigint];
  const leaders = [one.leader, other.leader];
  const notOf = (some: readonly bigint[]): bigint => one.ids.find((id) => !some.includes(id))!;
  if (leaders.includes(0n)) return [null, null];
  if (one.term < other.term) return [notOf([one.leader]), null];
  if (one.term > other.term) return [null, notOf([other.leader])];
  if (!leaders.includes(first)) return [first, first];
  if (one.leader === other.leader) return [null, null];
  const third = notOf(leaders);
  return [third, third];
}

async function lead({ side, ids, leader }: Cluster, target: bigint | null): Promise<void> {
  if (target !== null) await side.wireOf(ids.indexOf(leader)).call(MOVE_PATH, field(1, target));
}

async function look(side: Side, series: string): Promise<Cluster> {
  const wires = Array.from({ length: side.size }, (_, member) => side.wireOf(member));
  const answers = await Promise.all(wires.map((wire) => wire.call(CALLS.Status.path, NOTHING)));
  const states = answers.map(({ messages: [status = NOTHING] }) => {
    const header = (parse(status).get(1)?.[0] ?? NOTHING) as Uint8Array;
    return {
      id: numberIn(header, 2),
      leader: numberIn(status, 4),
      term: numberIn(status, 6),
      isMarked: seriesOf(parse(status).get(11)?.[0]) === series,
    };
  });
  const isOne = new Set(states.map(({ leader, term }) => `${leader} ${term}`)).size === 1;
  return {
    side,
    ids: states.map(({ id }) => id),
    leader: isOne ? states[0]!.leader : 0n,
    term: states[0]!.term,
    isMarked: states.every(({ isMarked }) => isMarked),
  };
}

/** Returns `3.7` for `3.7.1`. */
function seriesOf(version: bigint | Uint8Array | undefined): string {
  return Buffer.from((version ?? NOTHING) as Uint8Array)
    .toString()
    .replace(/\.\d+$/, "");
}
