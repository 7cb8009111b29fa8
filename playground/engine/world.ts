import { Prng } from "../../src/base/prng.ts";
import { byteText } from "../../src/base/text.ts";
import { Client } from "../../src/client/index.ts";
import type { ClientPlatform } from "../../src/client/platform.ts";
import { METHODS } from "../../src/client/transport/method.ts";
import type { Clock } from "../../src/platform/clock.ts";
import { virtualPlatform } from "../../src/sim/world/client-platform.ts";
import { VirtualClock } from "../../src/sim/world/clock.ts";
import { VirtualSwitch } from "../../src/sim/world/network.ts";
import { Trace } from "../../src/sim/world/trace.ts";
import { encodeConstantBlock } from "../../src/wire/h2/hpack/encoder.ts";
import { MEMBER_NAMES, TOOLS_HOST } from "../shared/actions.ts";
import { FLIGHT_MS } from "../shared/view.ts";

export const CLIENT_PORT = 2379;
export const PEER_PORT = 2380;
/** A run begins this long after its members, which then have a leader and accept new members. */
const BOOT_MS = 10_000;
/** The delay of a packet on a cut link, as of TCP's resending. A reset tries again this often. */
const RESEND_MS = 200;
/** The trace context of a caller's requests. The client's own probes of the members have none. */
const TRACEPARENT = "00-11111111111111111111111111111111-1111111111111111-00";
/** The encoded headers that show such a request. The stream of keep-alives is not traced. */
const REQUEST_MARKS = [
  encodeConstantBlock([["traceparent", TRACEPARENT]]),
  encodeConstantBlock([[":path", METHODS.leaseKeepAlives.path]]),
].map(byteText);

/** A network in which the members are far from each other, and near to their clients. */
class WideNetwork extends VirtualSwitch {
  override delayMs(from: string, to: string): number {
    if (this.blocked(from, to)) return RESEND_MS;
    const isFar = MEMBER_NAMES.includes(from) && MEMBER_NAMES.includes(to);
    return super.delayMs(from, to) + (isFar ? FLIGHT_MS : 0);
  }
}

/** The time, the network and the random numbers of one run, and the log of what has happened. */
export class World {
  readonly clock = new VirtualClock();
  readonly net: WideNetwork;
  readonly prng: Prng;
  /** See `View.contacts`. */
  readonly contacts = new Map<string, string>();
  readonly #log = new Trace();

  constructor(seed: number) {
    this.prng = new Prng(seed);
    this.net = new WideNetwork({ clock: this.clock, seed });
  }

  /** The time of the run. It is negative while the members boot. */
  get nowMs(): number {
    return this.clock.monotonicMs() - BOOT_MS;
  }

  /** Equal runs have equal hashes. */
  get logHash(): string {
    return this.#log.hash();
  }

  /** Adds a line to the log. */
  note(line: string): void {
    this.#log.add(`${this.clock.monotonicMs()} ${line}`);
  }

  /**
   * Runs all that is due up to `untilMs`. `settle` must resolve in a new task of the event loop.
   * Invariant: all promises have settled before each step, so real time cannot reorder anything.
   */
  async runUntil(untilMs: number, settle: () => Promise<void>): Promise<void> {
    while (this.clock.step(untilMs + BOOT_MS)) await settle();
    this.clock.skipTo(untilMs + BOOT_MS);
  }

  sleep(delayMs: number): Promise<void> {
    return new Promise((resolve) => void this.clock.startTimer(delayMs, resolve));
  }

  /** A new client of these members. */
  connect(members: readonly string[]): Client {
    const endpoints = members.map((name) => `${name}:${CLIENT_PORT}`);
    return new Client({ endpoints, platform: this.platformOf(TOOLS_HOST, this.clock) });
  }

  /** The sockets and timers of a client on `host`. They note which member gets each request. */
  platformOf(host: string, clock: Clock): ClientPlatform {
    const platform = virtualPlatform({ clock, net: this.net, prng: this.prng }, host);
    return {
      ...platform,
      tracer: {
        hasSubscribers: true,
        tracePromise: (run, event) => {
          event.traceparent = TRACEPARENT;
          return run();
        },
      },
      connect: (target, tls, handler) => {
        const socket = platform.connect(target, tls, handler);
        const write = (bytes: Uint8Array): boolean => {
          const isRequest = REQUEST_MARKS.some((mark) => byteText(bytes).includes(mark));
          if (isRequest && target.kind === "tcp") this.contacts.set(host, target.host);
          return socket.write(bytes);
        };
        return { ...socket, write };
      },
    };
  }
}
