import type { RangeResponse, TxnResponse } from "../../../src/proto/gen/etcdserverpb.ts";
import type { KeyValue } from "../../../src/proto/gen/mvccpb.ts";
import type { ClientContext } from "../cluster/simulation/clients.ts";
import { type Change, isRange, type Keys, text } from "../cluster/simulation/keys.ts";
import { askTxn, isAt, putOp, rangeOp } from "./requests.ts";

const ACCOUNTS = ["la0", "la1", "la2", "la3", "la4", "la5"] as const;
const ALL = ["la", "lb"] as const;
const OPENING_BALANCE = 100;
const PAUSE_MS = 500;

/** Tellers move money between accounts of different shards. Every read must show the same total. */
export class Bank {
  readonly #around: ClientContext;
  #writes = 0;
  #isOver = false;

  constructor(around: ClientContext) {
    this.#around = around;
  }

  start(tellers: number): void {
    for (let at = 0; at < tellers; at += 1) this.#audit();
  }

  stop(): void {
    this.#isOver = true;
  }

  readonly #later = (): void => {
    const { clock, prng } = this.#around;
    clock.startTimer(PAUSE_MS * prng.float(), () => this.#audit());
  };

  /** Reads all accounts, as one range or one by one, and perhaps stale. Then moves money. */
  #audit(): void {
    if (this.#isOver) return;
    const { prng, checker, tally } = this.#around;
    const isStale = prng.chance(0.2);
    const success = prng.chance(0.5)
      ? [rangeOp(...ALL, isStale)]
      : ACCOUNTS.map((key) => rangeOp(key, "", isStale));
    const floor = isStale ? 0 : checker.shown;
    askTxn(this.#around, { success }, (response) => {
      if (response === null || typeof response === "string") return this.#later();
      const kvs = this.#check(response, floor);
      tally.count("audit");
      if (kvs.length === 0)
        return this.#write(
          [],
          ACCOUNTS.map((key) => [key, OPENING_BALANCE]),
        );
      const from = prng.below(kvs.length);
      const pair = [kvs[from]!, kvs[(from + 1 + prng.below(kvs.length - 1)) % kvs.length]!];
      const amount = prng.below(20);
      this.#write(
        pair,
        pair.map((kv, at) => [text(kv.key), balanceOf(kv) + (at === 0 ? -amount : amount)]),
      );
    });
  }

  /** Sets balances if `seen` are unchanged, or if there are no accounts. Then reads all of them. */
  #write(seen: readonly KeyValue[], balances: readonly (readonly [string, number])[]): void {
    const { checker, tally } = this.#around;
    this.#writes += 1;
    const name = `b${this.#writes}`;
    const changes = balances.map(([key, sum]): Change => ({
      key,
      value: `${name}-:${sum}`,
      lease: 0n,
    }));
    const expected = changes.map(({ key }, at) => [key, seen[at]?.modRevision ?? 0] as const);
    const holds = (keys: Keys): boolean =>
      expected.every(([key, revision]) => (keys.get(key)?.modRevision ?? 0) === revision);
    const write = checker.began(name, (keys) => (holds(keys) ? changes : []));
    const compare = expected.map(([key, revision]) => isAt(key, revision));
    // A range freezes all shards, so most transfers go without one.
    const audit = this.#around.prng.chance(0.2) ? [rangeOp(...ALL)] : [];
    askTxn(
      this.#around,
      { compare, success: [...changes.map(putOp), ...audit], failure: audit },
      (response) => {
        if (response !== null && typeof response !== "string") {
          checker.wrote(write, response.header!.revision, response.succeeded);
          if (audit.length > 0) this.#check(response, write.floor);
          tally.count(response.succeeded ? "transfer" : "transfer refused");
        }
        this.#later();
      },
    );
  }

  #check({ header, responses }: TxnResponse, floor: number): KeyValue[] {
    const { checker } = this.#around;
    const ranges = responses.filter(({ response }) => response?.case === "responseRange");
    const kvs = ranges.flatMap(({ response }) => (response!.value as RangeResponse).kvs);
    const total = kvs.reduce((sum, kv) => sum + balanceOf(kv), 0);
    const isWhole = kvs.length === ACCOUNTS.length && total === ACCOUNTS.length * OPENING_BALANCE;
    if (kvs.length > 0 && !isWhole) {
      checker.problems.push(`at ${header!.revision}, ${kvs.length} accounts hold ${total}`);
    }
    checker.saw(floor, header!.revision, "an audit saw", (keys) => isRange(kvs, keys, ALL));
    return kvs;
  }
}

function balanceOf({ value }: KeyValue): number {
  return Number(text(value).split(":")[1]);
}
