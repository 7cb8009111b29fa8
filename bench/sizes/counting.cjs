// Preloaded into a member. Counts, in each of its threads, the new buffers and the copies that
// JavaScript asks for, and full garbage collections. What Node does inside is not counted.
//
// Some threads never return to their event loop, so they cannot answer a question. Each thread
// therefore appends lines to one file, which counts.ts reads: kind, amount and call site.
"use strict";
const fs = require("node:fs");
const net = require("node:net");
const { constants, PerformanceObserver } = require("node:perf_hooks");
const threads = require("node:worker_threads");

/** One line stands for this many bytes. It is a prime, so that samples do not follow a pattern. */
const SAMPLE_BYTES = 65_521;
/** The first frame of a call site is often a helper, so its callers are named too. */
const SITE_FRAMES = 3;

const file = fs.openSync(process.env.SKEIN_BENCH_COUNTS, "a");
const thread = threads.isMainThread ? "main" : threads.threadName.replace(/\W*\d+$/, "");
const unreported = { allocated: 0, copied: 0 };
/** True inside a counted function, which may call another one. */
let isNested = false;

function callSite() {
  const frames = new Error().stack.match(/[\w-]+\.ts:\d+/g) ?? ["inside Node"];
  return frames.slice(0, SITE_FRAMES).join(" < ");
}

function count(kind, bytes) {
  unreported[kind] += bytes;
  if (unreported[kind] < SAMPLE_BYTES) return;
  const amount = unreported[kind] - (unreported[kind] % SAMPLE_BYTES);
  unreported[kind] -= amount;
  fs.writeSync(file, `${kind}\t${amount}\t${thread}: ${callSite()}\n`);
}

/** Calls `observe(result, args, receiver)` after each call of a method. */
function afterCall(owner, name, observe) {
  const original = owner[name];
  owner[name] = function (...args) {
    if (isNested) return original.apply(this, args);
    isNested = true;
    try {
      const result = original.apply(this, args);
      observe(result, args, this);
      return result;
    } finally {
      isNested = false;
    }
  };
}

function countNew(result) {
  count("allocated", result.byteLength);
}

function countNewCopy(result) {
  countNew(result);
  count("copied", result.byteLength);
}

/** Counts a buffer that was made from a length or from content. A view of old memory is free. */
function countConstructed(result, [source]) {
  if (typeof source === "number") countNew(result);
  else if (result.buffer !== source) countNewCopy(result);
}

const TypedArray = Object.getPrototypeOf(Uint8Array);
for (const name of Object.getOwnPropertyNames(globalThis)) {
  if (!/\dArray$|ArrayBuffer$/.test(name)) continue;
  const proxy = new Proxy(globalThis[name], {
    construct(original, args, target) {
      const result = Reflect.construct(original, args, target === proxy ? original : target);
      countConstructed(result, args);
      return result;
    },
  });
  globalThis[name] = proxy;
}
for (const name of ["alloc", "allocUnsafe", "allocUnsafeSlow"]) afterCall(Buffer, name, countNew);
afterCall(Buffer, "from", countConstructed);
afterCall(Buffer, "concat", countNewCopy);
afterCall(Buffer.prototype, "copy", (bytes) => count("copied", bytes));
afterCall(ArrayBuffer.prototype, "slice", countNewCopy);
afterCall(TypedArray.prototype, "slice", countNewCopy);
afterCall(TypedArray.prototype, "set", (_, [source], target) => {
  count("copied", source.length * target.BYTES_PER_ELEMENT);
});
afterCall(TypedArray.prototype, "copyWithin", (array, [to, start, end]) => {
  count("copied", Math.min(array.subarray(start, end).byteLength, array.subarray(to).byteLength));
});

// A socket that has no buffer of its own gets a new one for each read. `afterCall` would hide what
// the socket's listeners do.
const { push } = net.Socket.prototype;
net.Socket.prototype.push = function (chunk, encoding) {
  count("allocated", chunk?.length ?? 0);
  return push.call(this, chunk, encoding);
};

// This misses the collections of a thread that never returns to its event loop.
new PerformanceObserver((list) => {
  for (const { detail } of list.getEntries()) {
    if (detail.kind !== constants.NODE_PERFORMANCE_GC_MAJOR) continue;
    fs.writeSync(file, `collections\t1\t${thread}\n`);
  }
}).observe({ entryTypes: ["gc"] });

// The server starts its threads without the options of the process.
threads.Worker = class extends threads.Worker {
  constructor(script, options = {}) {
    super(script, { ...options, execArgv: [...(options.execArgv ?? []), "--require", __filename] });
  }
};
