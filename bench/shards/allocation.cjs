// Preloaded into a member. Tells each connection how many bytes the heap has allocated so far.
"use strict";
const net = require("node:net");
const v8 = require("node:v8");

if (require("node:worker_threads").isMainThread) {
  net
    .createServer((socket) => socket.end(String(v8.getHeapStatistics().total_allocated_bytes)))
    .listen(`\0skein-bench-allocation-${process.pid}`)
    .unref();
}
