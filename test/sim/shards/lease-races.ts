import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import type { ClientContext } from "../cluster/simulation/clients.ts";
import type { Change, Keys } from "../cluster/simulation/keys.ts";
import { askTxn, putOp } from "./requests.ts";

/** Above the ids of the other holders. */
const FIRST_ID = 1_000_000n;
const TTL_S = 3;
const WRITES = 6;
/** The writes and the revocation begin within this time, in ms: about what a revocation takes. */
const SPREADS_MS = [20, 100, 400] as const;
const PAUSE_MS = 900;

/** Clients that attach keys of many shards to a lease while another one revokes it. */
export class LeaseRaces {
  readonly #around: ClientContext;
  #id = FIRST_ID;
  #isOver = false;

  constructor(around: ClientContext) {
    this.#around = around;
  }

  start(): void {
    if (this.#isOver) return;
    const { calls, clock, prng } = this.#around;
    this.#id += 1n;
    const id = this.#id;
    calls.ask(
      "Lease/LeaseGrant",
      pb.encodeLeaseGrantRequestToBytes({ id, ttl: TTL_S }),
      (outcome) => {
        clock.startTimer(PAUSE_MS, () => this.start());
        if (outcome?.ok !== true) return;
        const race = { id, revoked: Infinity, attached: 0 };
        const spreadMs = SPREADS_MS[prng.below(SPREADS_MS.length)]!;
        for (let at = 0; at < WRITES; at += 1) {
          clock.startTimer(spreadMs * prng.float(), () => this.#attach(race, at));
        }
        clock.startTimer(spreadMs * prng.float(), () => this.#revoke(race));
      },
    );
  }

  stop(): void {
    this.#isOver = true;
  }

  #attach(race: Race, at: number): void {
    const { checker, prng, tally } = this.#around;
    const name = `r${race.id}.${at}`;
    // Few names, so that a shard often gets a second key. Two keys often need two shards.
    const keys = [
      `lr${race.id}.${prng.below(3)}`,
      ...(prng.chance(0.25) ? [`lr${race.id}.x`] : []),
    ];
    const changes = keys.map((key): Change => ({ key, value: `${name}-`, lease: race.id }));
    const write = checker.began(name, () => changes);
    askTxn(this.#around, { success: changes.map(putOp) }, (response) => {
      if (typeof response === "string" && response.includes("lease not found")) {
        // It must not be found in the history.
        write.answer = { revision: 0, hasEffect: false };
        tally.count("attached too late");
      }
      if (response === null || typeof response === "string") return;
      checker.wrote(write, response.header!.revision, true);
      race.attached = Math.max(race.attached, response.header!.revision);
      tally.count("attached in time");
      this.#judge(race);
    });
  }

  #revoke(race: Race): void {
    const { calls, checker } = this.#around;
    const { id } = race;
    const floor = checker.shown;
    calls.ask("Lease/LeaseRevoke", pb.encodeLeaseRevokeRequestToBytes({ id }), (outcome) => {
      if (outcome?.ok !== true) return;
      const { message } = outcome;
      race.revoked = pb.decodeLeaseRevokeResponse(message, 0, message.length).header!.revision;
      const isGone = (keys: Keys): boolean => [...keys.values()].every(({ lease }) => lease !== id);
      checker.saw(floor, race.revoked, `lease ${id} has no keys`, isGone);
      this.#judge(race);
    });
  }

  #judge({ id, attached, revoked }: Race): void {
    if (attached < revoked) return;
    this.#around.checker.problems.push(`lease ${id} ended at ${revoked}, got a key at ${attached}`);
  }
}

/** The revisions of the answers so far: of the revocation, and of the last write. */
interface Race {
  readonly id: bigint;
  revoked: number;
  attached: number;
}
