import assert from "node:assert/strict";
import { test } from "node:test";
import type { Party } from "../../platform/sched/fair-share.ts";
import type { LimitLog } from "../../platform/sched/limit-log.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { WatchLimit } from "./watch-limit.ts";

const MAX = 30;
const HEAVY: Party = { user: null, address: "10.0.0.1:1" };
const LIGHT: Party = { user: null, address: "10.0.0.2:1" };

function newRig() {
  const clock = new VirtualClock();
  const logged = new Set<string>();
  const log = { reached: (name: string, { address }: Party) => logged.add(`${name} ${address}`) };
  const limit = new WatchLimit(clock, log as unknown as LimitLog, MAX);
  const evicted: string[] = [];
  /** Returns the function that ends the watcher, or null if it is refused. */
  const watch = (caller: Party, key: string): (() => void) | null => {
    const end = (): void => limit.remove(key, watcher);
    const evict = (): void => {
      evicted.push(key);
      end();
    };
    const watcher = { caller, evict };
    return limit.admit(key, watcher) ? end : null;
  };
  /** Returns how many of these watchers are admitted. */
  const watchMany = (caller: Party, prefix: string, length: number): number =>
    Array.from({ length }, (_, at) => {
      const end = watch(caller, `${prefix}${at}`);
      clock.runUntilIdle();
      return end;
    }).filter((end) => end !== null).length;
  return { clock, logged, evicted, watch, watchMany };
}

test("a lone client gets all watches, and the log names the limit that refuses the next", () => {
  const { logged, evicted, watchMany } = newRig();
  assert.equal(watchMany(HEAVY, "h", MAX), MAX);
  assert.equal(logged.size, 0);
  assert.equal(watchMany(HEAVY, "more", 5), 0);
  assert.deepEqual([...logged], [`--max-watches ${HEAVY.address}`]);
  assert.deepEqual(evicted, []);
});

test("equal watchers count once, until the last of them has ended", () => {
  const { watch, watchMany } = newRig();
  watchMany(HEAVY, "h", MAX - 1);
  const ends = Array.from({ length: 2 * MAX }, () => watch(HEAVY, "equal")!);
  for (const end of ends.slice(1)) end();
  ends[1]!();
  assert.equal(watch(HEAVY, "next"), null);
  ends[0]!();
  assert.notEqual(watch(HEAVY, "next"), null);
});

test("another user, host or connection takes single watches from the heaviest client", () => {
  for (const other of [{ ...HEAVY, user: "root" }, LIGHT, { ...HEAVY, address: "10.0.0.1:2" }]) {
    const { logged, evicted, watchMany } = newRig();
    watchMany(HEAVY, "h", MAX);
    assert.equal(watchMany(other, "l", 5), 5);
    assert.equal(evicted.join("").replaceAll(/\d/gu, ""), "hhhhh");
    assert.deepEqual([...logged], [`--max-watches ${HEAVY.address}`]);
    assert.equal(watchMany(HEAVY, "again", 5), 0);
  }
});

test("a client with many equal watchers is not the heaviest", () => {
  const { evicted, watch, watchMany } = newRig();
  for (let at = 0; at < 10 * MAX; at++) watch(LIGHT, "equal");
  watchMany(HEAVY, "h", MAX);
  assert.equal(watchMany({ user: null, address: "10.0.0.3:1" }, "l", 1), 1);
  assert.match(evicted.join(), /^h\d+$/u);
});

test("clients with one watch each do not take it from each other", () => {
  const { evicted, watchMany } = newRig();
  for (let at = 0; at < MAX; at++) watchMany({ user: null, address: `10.1.0.${at}:1` }, `${at}`, 1);
  assert.equal(watchMany(LIGHT, "l", 1), 0);
  assert.deepEqual(evicted, []);
});

test("a watcher that ends before its eviction is left alone", () => {
  const { clock, evicted, watch } = newRig();
  const ends = Array.from({ length: MAX }, (_, at) => watch(HEAVY, `h${at}`)!);
  assert.notEqual(watch(LIGHT, "l"), null);
  for (const end of ends) end();
  clock.runUntilIdle();
  assert.deepEqual(evicted, []);
});
