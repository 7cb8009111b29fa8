import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import type { CallId } from "../../../src/rpc/rpc.ts";
import { WatchChecker, type Watched } from "./checker.ts";
import { type Change, WatchLedger } from "./ledger.ts";
import { Reader } from "./reader.ts";
import { WatchWorld } from "./world.ts";

const SEED = Number(process.env["SEED"] ?? 20_261_218);
const KEYS = 12;
const STEPS = 1500;

/** A client that watches, loses its connection now and then, and continues where it was. */
class Client {
  readonly watchChecker: WatchChecker;
  readonly #world: WatchWorld;
  readonly #reader: Reader | null;
  #callId: CallId = 0;
  #taken = 0;
  #isConnected = false;

  constructor(world: WatchWorld, watched: Watched, from: number, reader: Reader | null) {
    this.#world = world;
    this.#reader = reader;
    this.watchChecker = new WatchChecker(watched, from, reader === null);
    this.connect();
  }

  /** Does nothing while the member would refuse the watcher. */
  connect(): void {
    this.#isConnected = this.#reader?.isPermitted !== false;
    if (!this.#isConnected) return;
    const { watchChecker } = this;
    const { key, end, prevKv, without } = watchChecker.watched;
    this.#callId = this.#world.open(this.#reader?.fields);
    this.#taken = 0;
    watchChecker.began();
    const filters = without === null ? [] : [without === "put" ? 0 : 1];
    const range = end === null ? {} : { rangeEnd: utf8(end) };
    this.#world.watch(this.#callId, key, {
      ...range,
      prevKv,
      filters,
      startRevision: watchChecker.next,
    });
  }

  disconnect(): void {
    this.#world.member.dispatcher.cancel(this.#callId);
  }

  requestProgress(): void {
    this.#world.say(this.#callId, { case: "progressRequest", value: {} });
  }

  /** Reads up to `bytes` and checks the messages that are complete. */
  read(bytes: number): void {
    if (!this.#isConnected) return this.connect();
    this.#world.sink.take(this.#callId, bytes);
    const responses = this.#world.responses(this.#callId).slice(this.#taken);
    this.#taken += responses.length;
    for (const response of responses) {
      this.#reader?.assertMayKnow(response);
      if (this.watchChecker.take(response) !== "compacted") continue;
      this.disconnect();
      this.connect();
      return;
    }
  }
}

interface Writing {
  readonly world: WatchWorld;
  readonly ledger: WatchLedger;
  readonly prng: Prng;
  readonly valueBytesMax: number;
}

function write({ world, ledger, prng, valueBytesMax }: Writing, serial: number): void {
  const key = `k${String(prng.below(KEYS)).padStart(2, "0")}`;
  const before = world.revision;
  let changes: Change[] = [{ key, end: null }];
  if (prng.chance(0.15)) world.delete(key);
  else if (prng.chance(0.05)) {
    changes = [{ key: "k05", end: "k09" }];
    world.delete("k05", "k09");
  } else if (prng.chance(0.3)) {
    const value = `t${serial}`;
    const names = [key, `${key}+`, `${key}-`];
    changes = names.map((name) => ({ key: name, value }));
    world.putAll(names, value);
  } else {
    const value = `${serial}`.padEnd(prng.below(valueBytesMax), "v");
    changes = [{ key, value }];
    world.put(key, value);
  }
  if (world.revision > before) ledger.wrote(world.revision, changes);
}

/**
 * Tests clients that are slow, lose their connection and miss compacted events. `valueBytesMax`:
 * whether events are small enough to be held for slow clients. With `revokes`, they also lose their
 * permission now and then, and get it back.
 */
function tryAll(valueBytesMax: number, { revokes = false } = {}): void {
  const world = new WatchWorld({ seed: SEED, msPerRead: 0.05, config: { bcryptCost: 4 } });
  const readers = revokes ? Reader.enableAuth(world, ["ann", "bob"]) : [];
  const prng = new Prng(SEED);
  const ledger = new WatchLedger();
  const all = { key: "k", end: "l", prevKv: false, without: null } as const;
  const forms: readonly Watched[] = [
    all,
    { ...all, prevKv: true },
    { ...all, key: "k03", end: null, prevKv: true },
    { ...all, key: "k04", end: "k08", without: "put" },
    { ...all, without: "delete" },
  ];
  const clients = forms.flatMap((watched) =>
    [0, 2].map((from, at) => new Client(world, watched, from, readers[at] ?? null)),
  );
  for (const client of clients) client.read(1e9);
  for (let step = 0; step < STEPS; step += 1) {
    write({ world, ledger, prng, valueBytesMax }, step);
    world.clock.runFor(prng.below(3));
    const client = clients[prng.below(clients.length)]!;
    if (prng.chance(0.3)) client.read(prng.below(10 * valueBytesMax));
    if (prng.chance(0.1)) client.requestProgress();
    if (prng.chance(0.03)) {
      client.disconnect();
      client.connect();
    }
    for (const reader of readers) if (prng.chance(0.03)) reader.toggle();
    if (step % 300 !== 299) continue;
    ledger.compacted = ledger.complete - prng.below(100);
    world.compact(ledger.compacted);
  }
  for (const reader of readers) if (!reader.isPermitted) reader.toggle();
  const last = ledger.complete;
  for (const [at, client] of clients.entries()) {
    for (let tries = 0; client.watchChecker.next <= last && tries < 100; tries += 1) {
      client.requestProgress();
      world.clock.runFor(50);
      client.read(1e9);
    }
    assert.ok(
      client.watchChecker.next > last,
      `seed ${SEED}: client ${at} does not get to the end`,
    );
    assert.deepEqual(client.watchChecker.check(ledger, last), [], `seed ${SEED}: client ${at}`);
  }
  const sum = (pick: (watchChecker: WatchChecker) => number): number =>
    clients.reduce((total, { watchChecker }) => total + pick(watchChecker), 0);
  assert.ok(sum((watchChecker) => watchChecker.reports) > 20, "reports of progress");
  assert.ok(sum((watchChecker) => watchChecker.compactions) > 0, "some lost their history");
  for (const { revocations } of readers) assert.ok(revocations > 5, "revocations");
}

test("ordered, unique, whole, nothing missing, progress truthful", () => tryAll(2000));

test("the same of events so large that few wait for a reader", () => tryAll(20_000));

for (const valueBytesMax of [2000, 20_000]) {
  test(`no leak and no gap while permissions change, with ${valueBytesMax} bytes`, () =>
    tryAll(valueBytesMax, { revokes: true }));
}
