import type { Prng } from "../../../src/base/prng.ts";
import type { VirtualClock } from "../../../src/sim/world/clock.ts";
import type { VirtualSwitch } from "../../../src/sim/world/network.ts";
import { type Draw, mix } from "../../../src/sim/workload/timeline.ts";
import { largeValue } from "../../value-sizes.ts";
import type { Call, History } from "./history.ts";
import { Transport } from "./transport.ts";
import { ABSENT, keyOf } from "./registers.ts";
import { type Answer, decodeAnswer, encodeRequest, join, type Request } from "./requests.ts";
import { CLIENT_PORT } from "./tuning.ts";

/** A client gives up a request after this time, in ms. Checked at each beat only. */
const TIMEOUT_MS = 590;
/** Time between two attempts to send while a connection is being made, in ms. */
const RETRY_MS = 12;
const RETRIES_MAX = 2;
/**
 * Most pools send their requests together, at each multiple of this time in ms, so that many are
 * in flight at once.
 */
const BEAT_MS = 200;
const LATE_MS_MAX = 4;
/**
 * Share of the pools that send at any time in between, so that their requests meet what earlier
 * ones have left.
 */
const SCATTERED_CHANCE = 0.4;

/** Options of a `ClientPool`. */
export interface ClientPoolOptions {
  readonly name: string;
  /** Ids of its clients. Each is below 256 and belongs to one pool only. */
  readonly ids: readonly number[];
  readonly clock: VirtualClock;
  readonly hub: VirtualSwitch;
  readonly prng: Prng;
  readonly history: History;
  readonly keys: number;
  /** Returns the last index that any member has committed. */
  readonly committed: () => number;
  /** Returns the hosts that it can send requests to. */
  readonly hosts: () => readonly string[];
}

/** A client that makes one request after another. */
interface Client {
  readonly id: number;
  /** Number of its last command. */
  number: number;
  /** The last known value of each register. */
  readonly seen: number[];
  /** The request in flight; null when there is none. */
  call: Call | null;
}

/**
 * Several clients on one host. Their requests at one moment are sent together, which costs the
 * simulated world hardly more than a single one; each gets its own answer. When a member does not
 * answer, they switch to another one.
 */
export class ClientPool {
  readonly #options: ClientPoolOptions;
  readonly #transport: Transport;
  readonly #draw: Draw<(client: Client) => Request>;
  readonly #clients: readonly Client[];
  /** The client that waits for the answer with this call id. */
  readonly #waiting = new Map<number, Client>();
  readonly #lateMsMax: number;
  #host = "";
  #callId = 0;
  #isStopped = false;

  constructor(options: ClientPoolOptions) {
    this.#options = options;
    const outside = { clock: options.clock, network: options.hub.host(options.name) };
    this.#transport = new Transport(outside, CLIENT_PORT, this.#answered);
    this.#clients = options.ids.map((id) => {
      const seen = Array.from({ length: options.keys }, () => ABSENT);
      return { id, number: 0, seen, call: null };
    });
    this.#draw = workload(options.keys);
    this.#lateMsMax = options.prng.chance(SCATTERED_CHANCE) ? BEAT_MS : LATE_MS_MAX;
    this.#pause();
  }

  get isIdle(): boolean {
    return this.#waiting.size === 0;
  }

  /** Stops making requests. Those in flight are still answered. */
  stop(): void {
    this.#isStopped = true;
  }

  #pause(): void {
    const { clock, prng } = this.#options;
    const untilBeatMs = BEAT_MS - (clock.monotonicMs() % BEAT_MS);
    clock.startTimer(untilBeatMs + prng.float() * this.#lateMsMax, () => this.#beat());
  }

  #beat(): void {
    this.#giveUp();
    if (this.#isStopped && this.isIdle) return;
    const callId = this.#callId + 1;
    const requests = this.#isStopped ? [] : this.#ask();
    if (requests.length > 0) this.#send(join(requests), callId, RETRIES_MAX);
    this.#pause();
  }

  /** Makes a request for each client that has none in flight. */
  #ask(): readonly Uint8Array[] {
    const { clock, prng, committed } = this.#options;
    const requests: Uint8Array[] = [];
    for (const client of this.#clients) {
      if (client.call !== null) continue;
      const request = this.#draw(prng)(client);
      this.#callId += 1;
      client.call = { request, callMs: clock.monotonicMs(), committed: committed() };
      this.#waiting.set(this.#callId, client);
      requests.push(encodeRequest(this.#callId, request));
    }
    return requests;
  }

  /**
   * Sends requests, or tries again later. `callId` is that of the first one: when it was given up,
   * so were the others, and nothing is sent.
   */
  #send(bytes: Uint8Array, callId: number, retries: number): void {
    const { clock, prng, hosts } = this.#options;
    if (this.#host === "" || retries === 0) {
      const all = hosts();
      this.#host = all[prng.below(all.length)]!;
    }
    if (this.#transport.send(this.#host, bytes)) return;
    const left = retries === 0 ? RETRIES_MAX : retries - 1;
    clock.startTimer(RETRY_MS, () => {
      if (this.#waiting.has(callId)) this.#send(bytes, callId, left);
    });
  }

  readonly #answered = (bytes: Uint8Array): void => {
    const { callId, answer } = decodeAnswer(bytes);
    const client = this.#waiting.get(callId);
    if (client === undefined) return;
    this.#waiting.delete(callId);
    const call = client.call!;
    client.call = null;
    if (answer === null) this.#host = "";
    else {
      const { clock, history } = this.#options;
      history.returned(call, clock.monotonicMs(), answer);
      remember(client, call.request, answer);
    }
  };

  #giveUp(): void {
    const { clock, history } = this.#options;
    const beforeMs = clock.monotonicMs() - TIMEOUT_MS;
    for (const [callId, client] of this.#waiting) {
      if (client.call!.callMs > beforeMs) return;
      history.returned(client.call!, Number.POSITIVE_INFINITY, null);
      client.call = null;
      this.#waiting.delete(callId);
      this.#host = "";
    }
  }
}

/** The share of puts of 4 KiB to 1 MiB. It is small, because the checker hashes each copy. */
const LARGE_CHANCE = 0.001;

function workload(keys: number): Draw<(client: Client) => Request> {
  const write = (
    client: Client,
    key: number,
    expected: number | null,
    padding?: Uint8Array,
  ): Request => {
    client.number += 1;
    const { id, number } = client;
    const value = keyOf({ client: id, number });
    return { kind: "command", command: { client: id, number, key, value, expected, padding } };
  };
  const put = (key: number, padding?: Uint8Array) => (client: Client) =>
    write(client, key, null, padding);
  const swap = (key: number) => (client: Client) => write(client, key, client.seen[key]!);
  const read = (key: number) => (): Request => ({ kind: "read", key });
  return mix<(client: Client) => Request>(
    [4, (prng) => put(prng.below(keys), prng.chance(LARGE_CHANCE) ? largeValue(prng) : undefined)],
    [2, (prng) => swap(prng.below(keys))],
    [4, (prng) => read(prng.below(keys))],
  );
}

function remember({ seen }: Client, request: Request, answer: NonNullable<Answer>): void {
  if (request.kind === "read") seen[request.key] = answer.before;
  if (request.kind !== "command") return;
  const { key, value } = request.command;
  seen[key] = answer.isWritten ? value : answer.before;
}
