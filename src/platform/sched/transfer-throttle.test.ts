import assert from "node:assert/strict";
import { test } from "node:test";
import { BusyClock } from "../../sim/world/busy-clock.ts";
import { TransferThrottle, type Writes } from "./transfer-throttle.ts";

/** What happens beside a transfer. */
interface Beside {
  readonly writesAt?: (ms: number) => Writes;
  /** Other work in each event-loop iteration. */
  readonly othersMs?: number;
  readonly sliceMs?: number;
  /** The part of the time that requests take. With it, the clock reports the rest as idle. */
  readonly load?: number;
  /** How long the reader lets it wait after the slice that began at `ms`. */
  readonly readerMsAt?: (ms: number) => number;
}

const NO_WRITES: Writes = { appliedIndex: 7, lastIndex: 7 };

/** When the slices of a transfer begin within a second. */
function slicesBeside(beside: Beside): readonly number[] {
  const { writesAt = () => NO_WRITES, othersMs = 0, sliceMs = 0.5, readerMsAt = () => 0 } = beside;
  const clock = new BusyClock();
  const later = clock.defer.bind(clock);
  clock.defer = (callback) =>
    later(() => {
      clock.spentMs += othersMs;
      callback();
    });
  const throttle = new TransferThrottle({ clock, writes: () => writesAt(clock.monotonicMs()) });
  const slicesMs: number[] = [];
  const { load } = beside;
  if (load !== undefined) {
    const idleMs = (): number => clock.monotonicMs() * (1 - load) - slicesMs.length * sliceMs;
    Object.assign(clock, { idleMs });
  }
  const slice = (): void => {
    const beganMs = clock.monotonicMs();
    slicesMs.push(beganMs);
    clock.spentMs += sliceMs;
    const readerMs = readerMsAt(beganMs);
    if (readerMs === 0) throttle.next(slice);
    else clock.startTimer(readerMs, () => throttle.next(slice));
  };
  throttle.next(slice);
  clock.runUntil(() => clock.monotonicMs() >= 1000);
  return slicesMs;
}

/** How much of the time from `fromMs` to `toMs` went to slices, in percent. */
function shareOf(slicesMs: readonly number[], fromMs = 0, toMs = 1000, sliceMs = 0.5): number {
  const { length } = slicesMs.filter((ms) => ms >= fromMs && ms < toMs);
  return Math.round((100 * length * sliceMs) / (toMs - fromMs));
}

/** A write every 2 ms that takes 1 ms, except that none ends from `fromMs` to `toMs`. */
function stalledWrites(fromMs = 0, toMs = 0): (ms: number) => Writes {
  return (ms) => ({
    lastIndex: Math.floor(ms / 2) + 1,
    appliedIndex: Math.floor(((ms >= fromMs && ms < toMs ? fromMs : ms) + 1) / 2),
  });
}

test("a transfer has all of the time while nobody else has work", () => {
  assert.equal(shareOf(slicesBeside({}), 100), 100);
});

test("beside other work it has its share, whoever takes the longer slices", () => {
  for (const [othersMs, sliceMs] of [
    [0.06, 0.5],
    [4, 0.5],
    [0.06, 3],
  ]) {
    const share = shareOf(slicesBeside({ othersMs, sliceMs }), 0, 1000, sliceMs);
    assert.equal(share, 30, `${sliceMs} ms beside ${othersMs}`);
  }
});

test("the sending of its own bytes does not slow a transfer down, but reads do", () => {
  const shareBeside = (readsAt: (ms: number) => number): number => {
    const writesAt = (ms: number): Writes => ({ ...NO_WRITES, reads: readsAt(ms) });
    return shareOf(slicesBeside({ othersMs: 0.5, writesAt }), 100);
  };
  assert.equal(
    shareBeside(() => 5),
    50,
    "the other half is the sending",
  );
  assert.equal(
    shareBeside((ms) => Math.floor(ms / 10)),
    30,
    "a read every 10 ms",
  );
});

test("a transfer takes the time that requests leave, except for a reserve", () => {
  const shareAt = (load: number): number =>
    shareOf(slicesBeside({ writesAt: stalledWrites(), load }), 200);
  assert.equal(shareAt(0.15), 70);
  assert.equal(shareAt(0.4), 45);
  assert.equal(shareAt(0.7), 30);
});

test("the gaps between writes are not filled to the brim", () => {
  assert.equal(shareOf(slicesBeside({ writesAt: stalledWrites() })), 30);
});

test("it stands still while writes pile up, and makes up for that in short rows", () => {
  const slicesMs = slicesBeside({ writesAt: stalledWrites(400, 500), othersMs: 0.01 });
  assert.equal(shareOf(slicesMs, 405, 500), 0);
  assert.equal(shareOf(slicesMs), 30);
  const isRowOf = (count: number) =>
    slicesMs.some((ms, at) => isAfter(slicesMs[at + count - 1], ms, (count - 1) * 0.5));
  assert.equal(isRowOf(4), true);
  assert.equal(isRowOf(5), false);
});

function isAfter(ms: number, earlierMs: number, gapMs: number): boolean {
  return Math.abs(ms - earlierMs - gapMs) < 1e-6;
}

test("writes that never end, as without a quorum, put it off for a quarter of a second", () => {
  const single = (ms: number): Writes => ({ appliedIndex: 7, lastIndex: ms < 100 ? 7 : 8 });
  for (const writesAt of [stalledWrites(100, Infinity), single]) {
    const slicesMs = slicesBeside({ writesAt });
    assert.equal(shareOf(slicesMs, 105, 345), 0);
    assert.equal(shareOf(slicesMs, 400, 1000), 30);
  }
});

test("a reader that lets it wait a little after each slice does not raise its share", () => {
  const slicesMs = slicesBeside({ othersMs: 0.06, readerMsAt: () => 0.1 });
  assert.equal(shareOf(slicesMs), 30);
});

test("a slice that stood still is not followed by a longer rest", () => {
  const [firstMs, secondMs] = slicesBeside({ othersMs: 0.06, sliceMs: 400 });
  assert.equal(Math.round(secondMs - firstMs), 650);
});

test("the wait for a slow reader earns no right to go before writes", () => {
  const readerMsAt = (ms: number): number => (ms < 400 ? 50 : 0);
  const slicesMs = slicesBeside({ writesAt: stalledWrites(400, 500), readerMsAt });
  assert.ok(slicesMs.filter((ms) => ms >= 400 && ms < 500).length <= 1);
});

test("writes that another leader has replaced are not waited for", () => {
  const writesAt = (ms: number): Writes => ({ appliedIndex: 7, lastIndex: ms < 50 ? 9 : 7 });
  assert.equal(shareOf(slicesBeside({ writesAt }), 100, 200), 100);
});

test("others on the core run before a slice, and a write that they send goes first", () => {
  const clock = new BusyClock();
  const writes = { ...NO_WRITES };
  const events: string[] = [];
  const stepAside = (): void => {
    events.push("write");
    clock.spentMs += 1;
    writes.lastIndex += 1;
    clock.startTimer(5, () => (writes.appliedIndex += 1));
  };
  const throttle = new TransferThrottle({
    clock: Object.assign(clock, { stepAside }),
    writes: () => writes,
  });
  throttle.next(() => events.push(`slice after ${writes.appliedIndex}`));
  clock.runUntilIdle();
  assert.deepEqual(events, ["write", "slice after 8"]);
});
