// Finds a voter that reaches more voters than this leader does
// (docs/design/failover.md#broken-links). A search asks:
//
//   1. Which suspects are lost? A silent one is. Any other is lost if a round trip to it fails.
//   2. Which voters reach a lost one, and all the others?
//   3. Does the leader's own round trip still fail? Otherwise the lost voter has just come back.

import { IdMap } from "../../base/id-map.ts";
import type { Group } from "../../consensus/group/group.ts";
import type { Transport } from "../../consensus/transport/transport.ts";
import type { PeerPoll } from "../../service/cluster/peer-poll.ts";
import { paddedRoundTrips } from "../../service/cluster/round-trip.ts";
import { type TransfereeCheck, transfereeTarget } from "../../service/cluster/transferee-check.ts";
import { readProblems, unreachedProblem } from "../../service/cluster/transferee-problem.ts";
import type { ClusterMember, Membership } from "../../state/membership/membership.ts";
import type { MemberConfig } from "../config.ts";

/** The pause between searches doubles up to this many election timeouts, as for a dead member. */
const PAUSE_TIMEOUTS_MAX = 8;
/** The time limit of a voter's answer in election timeouts. It covers a read and a round trip. */
const ANSWER_TIMEOUTS = 2;

/** The parts of a replica that `Reach` reads. */
export interface ReachOptions {
  readonly config: Pick<MemberConfig, "electionTimeoutMs" | "heartbeatIntervalMs">;
  readonly memberId: bigint;
  readonly membership: Pick<Membership, "list">;
  readonly transport: Pick<Transport, "isSendingSnapshot">;
  readonly group: () => Pick<Group, "lastIndex" | "matchOf">;
  readonly check: () => Pick<TransfereeCheck, "problems">;
  readonly pollPeers: (poll: PeerPoll) => void;
}

/** A healthy voter that reaches all members that the leader reaches, and also `gained`. */
export interface BetterLeader {
  readonly id: bigint;
  readonly gained: bigint;
}

/** What the leader has seen of one voter. It counts ticks, so its own pauses do not count. */
interface Contact {
  match: number;
  /** Ticks since the voter last answered a heartbeat. */
  silentTicks: number;
  /** Ticks for which the voter has lacked entries, and has acknowledged none. */
  stalledTicks: number;
}

/**
 * Watches the other voters during one leadership. A voter is a suspect once it has been silent, or
 * has acknowledged none of its missing entries, for an election timeout.
 */
export class Reach {
  readonly #options: ReachOptions;
  readonly #onFound: (found: readonly BetterLeader[]) => void;
  readonly #electionTicks: number;
  readonly #contacts = new IdMap<Contact>();
  #isSearching = false;
  #searches = 0;
  #pauseTicksLeft = 0;

  /** `onFound` gets the result of each search, which may be empty. */
  constructor(options: ReachOptions, onFound: (found: readonly BetterLeader[]) => void) {
    const { electionTimeoutMs, heartbeatIntervalMs } = options.config;
    this.#options = options;
    this.#onFound = onFound;
    this.#electionTicks = Math.ceil(electionTimeoutMs / heartbeatIntervalMs);
  }

  /** The ids of the other voters that are not suspects. */
  reached(): readonly bigint[] {
    return this.#voters()
      .map(({ id }) => id)
      .filter((id) => !this.#isSuspect(id));
  }

  /** Call when member `id` has answered a heartbeat. */
  heard(id: bigint): void {
    this.#contactOf(id).silentTicks = 0;
  }

  /** Begins a search if one is due. Call it once per tick. */
  tick(): void {
    const voters = this.#voters();
    for (const { id } of voters) this.#observe(id);
    if (this.#pauseTicksLeft > 0) this.#pauseTicksLeft -= 1;
    if (this.#isSearching || this.#pauseTicksLeft > 0) return;
    const suspects = voters.filter(({ id }) => this.#isSuspect(id));
    // A leader with nothing but suspects has nobody to hand over to.
    if (suspects.length === 0 || suspects.length === voters.length) return;
    this.#pauseTicksLeft = Math.min(2 ** this.#searches, PAUSE_TIMEOUTS_MAX) * this.#electionTicks;
    this.#searches += 1;
    this.#isSearching = true;
    this.#findLost(suspects, (lost) => this.#askVoters(lost, (found) => this.#confirm(found)));
  }

  #voters(): readonly ClusterMember[] {
    const { membership, memberId } = this.#options;
    return membership.list().filter(({ id, isLearner }) => !isLearner && id !== memberId);
  }

  #contactOf(id: bigint): Contact {
    let contact = this.#contacts.get(id);
    if (contact === undefined) {
      contact = { match: 0, silentTicks: 0, stalledTicks: 0 };
      this.#contacts.set(id, contact);
    }
    return contact;
  }

  #observe(id: bigint): void {
    const { group, transport } = this.#options;
    const contact = this.#contactOf(id);
    const match = group().matchOf(id) ?? 0;
    const isWaiting = match === contact.match && match < group().lastIndex;
    // A Raft snapshot can fill the link and delay a round trip. A new leader would begin it again.
    const isStalled = isWaiting && !transport.isSendingSnapshot(id);
    contact.match = match;
    contact.silentTicks += 1;
    contact.stalledTicks = isStalled ? contact.stalledTicks + 1 : 0;
    const limit = this.#electionTicks;
    if (contact.silentTicks !== limit && contact.stalledTicks !== limit) return;
    // New evidence does not wait for the pause that an older suspect has caused.
    this.#searches = 0;
    this.#pauseTicksLeft = 0;
  }

  #isSilent(id: bigint): boolean {
    return this.#contactOf(id).silentTicks >= this.#electionTicks;
  }

  #isSuspect(id: bigint): boolean {
    return this.#isSilent(id) || this.#contactOf(id).stalledTicks >= this.#electionTicks;
  }

  /** Tells a voter that loses large packets from one whose disk hangs. Both answer heartbeats. */
  #findLost(suspects: readonly ClusterMember[], done: (lost: readonly bigint[]) => void): void {
    const stalled = suspects.filter(({ id }) => !this.#isSilent(id));
    this.#probe(stalled, (reached) => {
      done(suspects.map(({ id }) => id).filter((id) => !reached.has(id)));
    });
  }

  #askVoters(lost: readonly bigint[], done: (found: readonly BetterLeader[]) => void): void {
    if (lost.length === 0) return done([]);
    const { config, memberId, check, pollPeers } = this.#options;
    const voterIds = this.#voters().map(({ id }) => id);
    const candidates = this.#voters().filter(({ id }) => !this.#isSuspect(id));
    // The clients of a lost voter cannot wait for the minute after a `move-leader`.
    const tolerated = check().problems().concat(lost.map(unreachedProblem), "held-back");
    const found: BetterLeader[] = [];
    pollPeers({
      path: transfereeTarget(null, voterIds),
      members: candidates,
      ownId: memberId,
      timeoutMs: ANSWER_TIMEOUTS * config.electionTimeoutMs,
      onResponse: (at, response) => {
        // etcd answers 404, so its reach is unknown.
        if (response?.status !== 200) return;
        const problems = readProblems(response.body);
        if (!problems.every((problem) => tolerated.includes(problem))) return;
        const gained = lost.find((id) => !problems.includes(unreachedProblem(id)));
        if (gained !== undefined) found.push({ id: candidates[at]!.id, gained });
      },
      done: () => done(found),
    });
  }

  #confirm(found: readonly BetterLeader[]): void {
    const lost = this.#voters().filter(({ id }) => found.some(({ gained }) => gained === id));
    this.#probe(lost, (answered) => {
      this.#isSearching = false;
      const stillLost = found.filter(
        ({ gained }) => this.#isSuspect(gained) && !answered.has(gained),
      );
      this.#onFound(stillLost.filter(({ id }) => this.reached().includes(id)));
    });
  }

  #probe(members: readonly ClusterMember[], done: (reached: ReadonlySet<bigint>) => void): void {
    const { config, pollPeers } = this.#options;
    pollPeers(paddedRoundTrips(members, config.electionTimeoutMs, done));
  }
}
