import assert from "node:assert/strict";
import { Prng } from "../../../src/base/prng.ts";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import {
  createRangeRequest,
  decodeRangeResponse,
  encodeRangeRequestToBytes,
} from "../../../src/proto/gen/etcdserverpb.ts";
import { encodeUnlockRequestToBytes } from "../../../src/proto/gen/v3lockpb.ts";
import { type Attempt, keyOf, LockWorld } from "./world.ts";

const NAMES = ["a", "b", "a/b"];
const TTL_S = 20;
const PAUSE_MS_MAX = 400;

/**
 * A client with one lease, which wants one lock at a time. Sometimes it has two calls for it under
 * way.
 */
interface Client {
  readonly lease: bigint;
  leaseEndMs: number;
  name: string;
  attempts: Attempt[];
  /** The key of the lock that it holds. */
  held: string | null;
}

/**
 * Clients that lock, unlock, give up and lose their leases at random. Each lock may have only one
 * owner at a time.
 */
export class LockClients {
  readonly world: LockWorld;
  /** How often a lock was given. */
  given = 0;
  readonly #prng: Prng;
  readonly #clients: Client[];

  constructor(seed: number, clients: number) {
    this.world = new LockWorld(seed);
    this.#prng = new Prng(seed);
    this.#clients = Array.from({ length: clients }, (_, at) => ({
      lease: BigInt(at + 1),
      leaseEndMs: 0,
      name: "",
      attempts: [],
      held: null,
    }));
  }

  /** With `crashes`, the member's process or its whole machine crashes now and then. */
  run(steps: number, crashes: boolean): void {
    for (let step = 0; step < steps; step += 1) {
      if (crashes && this.#prng.below(60) === 0) this.#crash();
      else this.#act(this.#clients[this.#prng.below(this.#clients.length)]!);
      this.world.clock.runFor(this.#prng.below(PAUSE_MS_MAX));
    }
  }

  /** Lets all owners unlock, until no client waits any more. */
  drain(): void {
    const { clock } = this.world;
    const isWaiting = (client: Client): boolean => client.attempts.length > 0;
    const isOver = (): boolean => {
      for (const client of this.#clients) if (client.held !== null) this.#unlock(client);
      return !this.#clients.some(isWaiting);
    };
    assert.ok(clock.runUntil(isOver, 120_000), `${this.#clients.filter(isWaiting).length} wait`);
    clock.runFor(1000);
  }

  #act(client: Client): void {
    const isLeaseOver = this.world.nowMs >= client.leaseEndMs;
    if (isLeaseOver) this.#renew(client);
    else if (client.held !== null) this.#unlock(client);
    else if (client.attempts.length > 0 && this.#prng.below(2) === 0) this.#giveUp(client);
    else if (this.#prng.below(12) === 0) this.#loseLease(client);
    else this.#lock(client);
  }

  #lock(client: Client): void {
    if (client.attempts.length === 0) client.name = NAMES[this.#prng.below(NAMES.length)]!;
    if (client.attempts.length === 2) return;
    const attempt = this.world.lock(client.name, client.lease, ({ outcome }) => {
      client.attempts = client.attempts.filter((one) => one !== attempt);
      if (outcome?.ok === true) this.#given(client, keyOf(outcome));
      else assert.equal(outcome?.text, "mutex: session is expired");
    });
    client.attempts.push(attempt);
  }

  /** Is called at the moment when a lock is given, to check that no other client owns it. */
  #given(client: Client, key: string): void {
    this.given += 1;
    assert.equal(this.#oldestKey(client.name), key, "somebody else was first");
    const { nowMs } = this.world;
    for (const other of this.#clients) {
      const isHeld = other.held !== null && nowMs < other.leaseEndMs;
      const isTwo = other !== client && other.name === client.name && isHeld;
      assert.ok(!isTwo, `${key} and ${other.held} are held`);
    }
    client.held = key;
  }

  #oldestKey(name: string): string {
    const range = { key: utf8(`${name}/`), rangeEnd: utf8(`${name}0`), serializable: true };
    const sorted = { ...createRangeRequest(), ...range, sortOrder: 1, sortTarget: 2 };
    let key = "none";
    this.world.member.call("Range", encodeRangeRequestToBytes(sorted), (answer) => {
      assert.ok(answer.ok);
      const { kvs } = decodeRangeResponse(answer.message, 0, answer.message.length);
      key = new TextDecoder().decode(kvs[0]?.key);
    });
    return key;
  }

  #unlock(client: Client): void {
    const key = utf8(client.held!);
    client.held = null;
    this.world.member.call("v3lockpb.Lock/Unlock", encodeUnlockRequestToBytes({ key }), () => {});
  }

  #giveUp(client: Client): void {
    this.world.cancel(client.attempts.pop()!);
  }

  #loseLease(client: Client): void {
    client.leaseEndMs = 0;
    client.held = null;
    this.world.revoke(client.lease);
  }

  /** Revokes the old lease, which may have ended already, and grants a new one. */
  #renew(client: Client): void {
    client.held = null;
    this.world.revoke(client.lease);
    client.leaseEndMs = this.world.nowMs + TTL_S * 1000;
    assert.ok(this.world.grant(client.lease, TTL_S).ok);
  }

  #crash(): void {
    this.world.restart(this.#prng.below(2) === 0 ? "kill" : "power");
    for (const client of this.#clients) client.attempts = [];
  }
}
