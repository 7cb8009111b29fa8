import { utf8 } from "../../../src/base/testing/bytes.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import type { ClientContext } from "../cluster/simulation/clients.ts";
import type { Change, Keys } from "../cluster/simulation/keys.ts";
import { askTxn, putOp } from "./requests.ts";

const KEYS = 3;
const WRITES = 12;
/** The writes of a burst begin within this time, in ms: from one batch to a few entries. */
const SPREADS_MS = [0, 5, 30] as const;
const PAUSE_MS = 600;

/**
 * Clients that write a few keys at once, so that their writes share batches and wait for latches.
 */
export class Bursts {
  readonly #around: ClientContext;
  /** The last value that was sent for each key. It has often no revision yet. */
  readonly #sent = new Map<string, string>();
  #writes = 0;
  #isOver = false;

  constructor(around: ClientContext) {
    this.#around = around;
  }

  start(): void {
    if (this.#isOver) return;
    const { clock, prng } = this.#around;
    const spreadMs = SPREADS_MS[prng.below(SPREADS_MS.length)]!;
    for (let at = 0; at < WRITES; at += 1)
      clock.startTimer(spreadMs * prng.float(), () => this.#write());
    clock.startTimer(prng.below(2 * PAUSE_MS), () => this.start());
  }

  stop(): void {
    this.#isOver = true;
  }

  /** Puts one or two keys; every second time, only if the first has a recent value. */
  #write(): void {
    const { checker, prng, tally } = this.#around;
    const name = `u${++this.#writes}`;
    const key = `burst${prng.below(KEYS)}`;
    const names = prng.chance(0.05) ? [key, "burst"] : [key];
    const changes = names.map((each): Change => ({ key: each, value: `${name}-`, lease: 0n }));
    const expected = prng.chance(0.5) ? this.#sent.get(key) : undefined;
    const holds = (keys: Keys): boolean =>
      expected === undefined || keys.get(key)?.value === expected;
    const targetUnion = { case: "value", value: utf8(expected ?? "") } as const;
    const isExpected = { ...pb.createCompare(), key: utf8(key), target: 3, targetUnion };
    const write = checker.began(name, (keys) => (holds(keys) ? changes : []));
    if (prng.chance(0.7)) this.#sent.set(key, `${name}-`);
    const txn = {
      compare: expected === undefined ? [] : [isExpected],
      success: changes.map(putOp),
    };
    askTxn(this.#around, txn, (response) => {
      if (response === null || typeof response === "string") return;
      checker.wrote(write, response.header!.revision, response.succeeded);
      tally.count(response.succeeded ? "burst write" : "burst conflict");
    });
  }
}
