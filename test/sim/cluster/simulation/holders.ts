import type { Prng } from "../../../../src/base/prng.ts";
import { utf8 } from "../../../../src/base/testing/bytes.ts";
import {
  createPutRequest,
  decodeLeaseGrantResponse,
  decodeLeaseKeepAliveResponse,
  decodeLeaseTimeToLiveResponse,
  decodePutResponse,
  encodeLeaseGrantRequestToBytes,
  encodeLeaseKeepAliveRequestToBytes,
  encodeLeaseRevokeRequestToBytes,
  encodeLeaseTimeToLiveRequestToBytes,
  encodePutRequestToBytes,
} from "../../../../src/proto/gen/etcdserverpb.ts";
import type { VirtualClock } from "../../../../src/sim/world/clock.ts";
import type { Tally } from "../../seeds/tally.ts";
import type { Calls } from "./calls.ts";
import type { HistoryChecker } from "./history-checker.ts";
import type { ClientContext } from "./clients.ts";
import { text } from "./keys.ts";

/** Times to live in seconds. Some end while a leader stands still, others do not. */
const TTLS_S = [2, 3, 5, 8, 8] as const;
const KEYS_MAX = 3;
/**
 * Upper limits for the number of renewals. Some leases are kept for longer than a leader stands
 * still.
 */
const RENEWALS_MAX = [4, 4, 12] as const;
/** Time between two renewals in ms, long enough for some to come too late. */
const RENEWAL_MS = 900;
const PATIENCE_MS = 9000;
const NOT_FOUND = "etcdserver: requested lease not found";

/**
 * Clients with leases. Each grants a lease, attaches keys, renews it for a while and lets it end.
 */
export class Holders {
  readonly #clock: VirtualClock;
  readonly #calls: Calls;
  readonly #checker: HistoryChecker;
  readonly #prng: Prng;
  readonly #tally: Tally;
  #granted = 0;
  #isOver = false;

  constructor({ clock, calls, checker, prng, tally }: ClientContext) {
    this.#clock = clock;
    this.#calls = calls;
    this.#checker = checker;
    this.#prng = prng;
    this.#tally = tally;
  }

  start(count: number): void {
    for (let at = 0; at < count; at += 1) this.#grant();
  }

  /** Stops granting and renewing leases. */
  stop(): void {
    this.#isOver = true;
  }

  #later(next: () => void): void {
    this.#clock.startTimer(RENEWAL_MS * (0.2 + this.#prng.float()), next);
  }

  #grant(): void {
    if (this.#isOver) return;
    this.#granted += 1;
    const id = BigInt(this.#granted);
    const ttl = TTLS_S[this.#prng.below(TTLS_S.length)]!;
    const request = encodeLeaseGrantRequestToBytes({ id, ttl });
    const fromMs = this.#clock.monotonicMs();
    this.#calls.ask("Lease/LeaseGrant", request, (outcome) => {
      if (outcome?.ok !== true) {
        this.#later(() => this.#grant());
        return;
      }
      const { message } = outcome;
      const granted = decodeLeaseGrantResponse(message, 0, message.length);
      this.#checker.leases.promised(id, fromMs, granted.ttl);
      this.#tally.count("lease granted");
      this.#attach(id, this.#prng.below(KEYS_MAX + 1));
    });
  }

  #attach(id: bigint, keys: number): void {
    if (keys === 0) {
      const most = RENEWALS_MAX[this.#prng.below(RENEWALS_MAX.length)]!;
      this.#renew(id, this.#prng.below(most));
      return;
    }
    const name = `l${id}.${keys}`;
    const change = { key: `l${id}.${keys}`, value: `${name}-`, lease: id };
    const write = this.#checker.began(name, () => [change]);
    const put = { ...createPutRequest(), key: utf8(change.key), value: utf8(change.value) };
    const request = encodePutRequestToBytes({ ...put, lease: id });
    this.#calls.ask("Put", request, (outcome) => {
      if (outcome?.ok === true) {
        const { message } = outcome;
        const { revision } = decodePutResponse(message, 0, message.length).header!;
        this.#checker.wrote(write, revision, true);
      } else if (outcome?.text === NOT_FOUND) this.#missed(id);
      this.#attach(id, keys - 1);
    });
  }

  #missed(id: bigint): void {
    this.#checker.leases.missed(id, this.#clock.monotonicMs());
  }

  /** Renews the lease `times` more times. Then revokes it or lets it expire. */
  #renew(id: bigint, times: number): void {
    if (this.#isOver) return;
    if (times === 0) {
      if (this.#prng.chance(0.3)) this.#revoke(id);
      else this.#later(() => this.#grant());
      return;
    }
    if (this.#prng.chance(0.2)) this.#look(id);
    let isOver = false;
    const next = (isGone: boolean, left: number): void => {
      if (isOver) return;
      isOver = true;
      this.#later(() => (isGone ? this.#grant() : this.#renew(id, left)));
    };
    this.#ask(id, (isGone) => next(isGone, times - 1));
    // Asks again after this time. A late answer still counts, even from a former leader.
    this.#clock.startTimer(RENEWAL_MS, () => next(false, times));
  }

  /** Sends a renewal. `done` gets true when the lease does not exist any more. */
  #ask(id: bigint, done: (isGone: boolean) => void): void {
    const fromMs = this.#clock.monotonicMs();
    let isGone = false;
    const onMessage = (bytes: Uint8Array): void => {
      const { ttl } = decodeLeaseKeepAliveResponse(bytes, 0, bytes.length);
      isGone = ttl === 0;
      if (isGone) this.#missed(id);
      else {
        this.#checker.leases.promised(id, fromMs, ttl);
        this.#tally.count("lease renewed");
      }
      call.end();
    };
    const request = encodeLeaseKeepAliveRequestToBytes({ id });
    // Most clients always ask the same member, whatever happens to it.
    const to = id % 4n === 0n ? undefined : Number(id);
    const options = { onMessage, onEnd: () => done(isGone), patienceMs: PATIENCE_MS, to };
    const call = this.#calls.stream("Lease/LeaseKeepAlive", request, options);
  }

  /**
   * Asks for the remaining time and the keys. The time is not checked, as the lease may be renewed
   * meanwhile.
   */
  #look(id: bigint): void {
    const request = encodeLeaseTimeToLiveRequestToBytes({ id, keys: true });
    this.#calls.ask("Lease/LeaseTimeToLive", request, (outcome) => {
      if (outcome?.ok !== true) return;
      const { message } = outcome;
      const { ttl, keys } = decodeLeaseTimeToLiveResponse(message, 0, message.length);
      this.#tally.count("lease looked at");
      if (ttl < 0) this.#missed(id);
      const strange = keys.map(text).find((key) => !key.startsWith(`l${id}.`));
      if (strange === undefined) return;
      this.#checker.problems.push(`lease ${id} has ${strange}`);
    });
  }

  #revoke(id: bigint): void {
    this.#checker.leases.revoked(id, this.#clock.monotonicMs());
    this.#calls.ask("Lease/LeaseRevoke", encodeLeaseRevokeRequestToBytes({ id }), (outcome) => {
      if (outcome?.ok === true) this.#tally.count("lease revoked");
      this.#later(() => this.#grant());
    });
  }
}
