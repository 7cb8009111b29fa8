// Asks the peers of a member that has never run on its files whether they know better. A peer that
// objects is a witness: the member records it, and later starts ask it again.

import { readCluster, type ReportedCluster } from "../../replica/bootstrap/member-list.ts";
import { tryUrls } from "../../replica/bootstrap/try-urls.ts";
import type { MemberConfig } from "../../replica/config.ts";
import { confirmQuorum, quorumAnswerMs } from "../../replica/peers/live-quorum.ts";
import type { Routine, Steps } from "../../replica/repair/routine.ts";

/** etcd's timeout. It is short because etcd members that bootstrap together do not respond yet. */
const RESPONSE_TIMEOUT_MS = 1000;

/** The peer URLs of one member. */
export type PeerUrls = readonly string[];

/** What the peers say about a start. */
export interface Testimony {
  /**
   * - `objection`: a peer shows that this start would be wrong.
   * - `other-cluster`: a peer belongs to another cluster, which this start would replace.
   * - `silence`: nobody objects, but that may be because the witnesses are down.
   * - `long-silence`: the same, for longer than a restart of theirs would take.
   * - `consent`: every witness has answered without objecting, or a quorum does not object.
   */
  readonly kind: "objection" | "other-cluster" | "silence" | "long-silence" | "consent";
  /** The id under which the member would run. */
  readonly memberId: bigint;
  /** The peers that object or belong to another cluster, and earlier ones that are silent now. */
  readonly witnesses: readonly PeerUrls[];
}

/** What to ask, and whom. */
export interface Inquiry {
  readonly memberId: bigint;
  /** The cluster in which the member would run. */
  readonly clusterId: bigint;
  readonly peers: readonly PeerUrls[];
  /** Whether this answer shows that the start would be wrong. */
  readonly objects: (cluster: ReportedCluster) => boolean;
  /** Those of `peers` whose answers make the member wait. */
  readonly findForeign?: (answers: Answers) => readonly PeerUrls[];
}

/** The clusters that peers report. A silent peer has no entry. */
export type Answers = ReadonlyMap<PeerUrls, ReportedCluster>;

/** The routine that sends the requests, and the timeout by which it waits for a quorum. */
export interface InquiryContext {
  readonly routine: Routine;
  readonly config: Pick<MemberConfig, "electionTimeoutMs">;
}

/** The text of a mark: one line for each witness. */
export function witnessesText(witnesses: readonly PeerUrls[]): string {
  return witnesses.map((urls) => `${keyOf(urls)}\n`).join("");
}

/** The inverse of `witnessesText`. */
export function readWitnesses(text: string): readonly PeerUrls[] {
  return text.split("\n").flatMap((line) => (line === "" ? [] : [line.split(",")]));
}

function keyOf(urls: PeerUrls): string {
  return urls.toSorted().join();
}

/** Asks the inquiry's peers and the `earlier` witnesses. All are asked: some may have lost data. */
export function* hearPeers(
  context: InquiryContext,
  inquiry: Inquiry,
  earlier: readonly PeerUrls[],
): Steps<Testimony> {
  const { memberId, clusterId, peers, objects, findForeign } = inquiry;
  const asked = new Map([...earlier, ...peers].map((urls) => [keyOf(urls), urls]));
  const weigh = (answers: Answers): Testimony => {
    const silent = earlier.filter((urls) => !answers.has(asked.get(keyOf(urls))!));
    const objecting = [...answers.keys()].filter((urls) => objects(answers.get(urls)!));
    const against = objecting.length > 0 ? objecting : (findForeign?.(answers) ?? []);
    const witnesses = [...against, ...silent];
    if (objecting.length > 0) return { kind: "objection", memberId, witnesses };
    if (against.length > 0) return { kind: "other-cluster", memberId, witnesses };
    const hasHeardAll = earlier.length > 0 && silent.length === 0;
    return { kind: hasHeardAll ? "consent" : "silence", memberId, witnesses };
  };
  const answers = yield* fetchClusters(context.routine, [...asked.values()]);
  const testimony = weigh(answers);
  if (testimony.kind !== "silence" || earlier.length === 0) return testimony;

  // One peer may lag behind the witnesses. After a linearizable read, it knows all that they knew.
  const ours = [...answers.keys()].filter((urls) => answers.get(urls)!.clusterId === clusterId);
  const live = yield* findQuorum(context, ours, clusterId);
  if (live === null) return testimony;
  const current = (yield* fetchClusters(context.routine, [live])).get(live);
  if (current?.clusterId !== clusterId) return testimony;
  if (objects(current)) return weigh(new Map([...answers, [live, current]]));
  return { kind: "consent", memberId, witnesses: [] };
}

function* fetchClusters(routine: Routine, peers: readonly PeerUrls[]): Steps<Answers> {
  const found: (ReportedCluster | null)[] = peers.map(() => null);
  const request = { method: "GET", path: "/members", timeoutMs: RESPONSE_TIMEOUT_MS } as const;
  yield* routine.request<void>((platform, done) => {
    let pending = peers.length;
    if (pending === 0) done();
    for (const [at, urls] of peers.entries()) {
      tryUrls(platform, { ...request, urls }, readCluster, (cluster) => {
        found[at] = cluster;
        pending -= 1;
        if (pending === 0) done();
      });
    }
  });
  // The order of the peers, not that of their answers, so that an unchanged mark is not rewritten.
  return new Map(peers.flatMap((urls, at) => (found[at] ? [[urls, found[at]]] : [])));
}

/** One of `peers` that confirms in time that it is part of a quorum, or null. */
export function* findQuorum(
  { routine, config }: InquiryContext,
  peers: readonly PeerUrls[],
  clusterId: bigint,
): Steps<PeerUrls | null> {
  if (peers.length === 0) return null;
  const timeoutMs = quorumAnswerMs(config.electionTimeoutMs);
  return yield* routine.request<PeerUrls | null>((scoped, done) => {
    let pending = peers.length;
    scoped.clock.startTimer(timeoutMs, () => done(null));
    for (const urls of peers) {
      confirmQuorum(scoped, urls, { clusterId, timeoutMs }, (isConfirmed) => {
        pending -= 1;
        if (isConfirmed) done(urls);
        else if (pending === 0) done(null);
      });
    }
  });
}
