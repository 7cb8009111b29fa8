// Serves V8's CPU and heap profiles in pprof's format. The inspector session is in-process and
// opens no port.
//
// Invariant: a profile holds only names of functions and files, and numbers. Heap snapshots would
// hold keys, values and secrets, so they are not offered.

import type { HeapProfiler, Runtime } from "node:inspector";
import { Session } from "node:inspector/promises";
import { setTimeout as sleep } from "node:timers/promises";
import { gzipSync } from "node:zlib";
import * as pprof from "pprof-format";
import type { HttpHandler, HttpReply } from "../../http.ts";
import { wallMs } from "../../../base/node/real-time.ts";

/** Go's defaults. */
const CPU_SECONDS_DEFAULT = 30;
const CPU_INTERVAL_US = 10_000;
const HEAP_INTERVAL_BYTES = 512 * 1024;
/** V8 keeps every sample in memory until the profile ends. */
const CPU_SECONDS_MAX = 600;

const INDEX = `Profiles for "go tool pprof":
/debug/pprof/profile?seconds=30  the time of the main thread
/debug/pprof/heap                live JavaScript objects, by the function that allocated them
Go's other profiles have no equivalent in Node.`;

/** Answers requests below `/debug/pprof/`. Samples allocations until it is closed. */
export class Profiler {
  readonly #session = new Session();
  /** Ends the CPU profile in progress, if there is one. */
  #cpu: AbortController | null = null;

  async start(): Promise<void> {
    this.#session.connect();
    await this.#session.post("HeapProfiler.startSampling", {
      samplingInterval: HEAP_INTERVAL_BYTES,
    });
  }

  close(): void {
    this.#cpu?.abort();
    this.#session.disconnect();
  }

  readonly handle: HttpHandler = (request, response) => {
    const abort = new AbortController();
    this.answer(request.target, abort.signal).then(
      (reply) => response.send(reply),
      (error: unknown) => response.send(textReply(500, String(error))),
    );
    return { onBody() {}, onEnd() {}, onWritable() {}, onAbort: () => abort.abort() };
  };

  /** The reply to a request for `target`. `signal` ends a CPU profile early. */
  async answer(target: string, signal: AbortSignal): Promise<HttpReply> {
    const { pathname, searchParams } = new URL(target, "http://localhost");
    const name = pathname.slice("/debug/pprof/".length);
    if (name === "heap") return this.#heapProfile();
    if (name !== "profile") return textReply(name === "" ? 200 : 404, INDEX);
    if (this.#cpu !== null) return textReply(500, "cpu profiling already in use");
    const seconds = Number(searchParams.get("seconds"));
    if (seconds > CPU_SECONDS_MAX)
      return textReply(400, `seconds must be at most ${CPU_SECONDS_MAX}`);
    this.#cpu = new AbortController();
    const ended = AbortSignal.any([signal, this.#cpu.signal]);
    try {
      return await this.#cpuProfile(seconds > 0 ? seconds : CPU_SECONDS_DEFAULT, ended);
    } finally {
      this.#cpu = null;
    }
  }

  async #cpuProfile(seconds: number, signal: AbortSignal): Promise<HttpReply> {
    const session = this.#session;
    await session.post("Profiler.enable");
    await session.post("Profiler.setSamplingInterval", { interval: CPU_INTERVAL_US });
    await session.post("Profiler.start");
    // If the client leaves, the profile ends early.
    await sleep(seconds * 1000, null, { signal }).catch(() => {});
    const { profile } = await session.post("Profiler.stop");
    await session.post("Profiler.disable");
    const builder = new ProfileBuilder();
    const nodes = new Map(profile.nodes.map((node) => [node.id, node]));
    const visit = (id: number, callers: readonly number[]): void => {
      const { callFrame, hitCount = 0, children = [] } = nodes.get(id)!;
      if (callFrame.functionName === "(idle)") return;
      const stack = builder.add(callFrame, callers, hitCount * CPU_INTERVAL_US * 1000);
      for (const child of children) visit(child, stack);
    };
    visit(profile.nodes[0].id, []);
    return builder.reply("cpu", "nanoseconds", (profile.endTime - profile.startTime) * 1000);
  }

  async #heapProfile(): Promise<HttpReply> {
    const { profile } = await this.#session.post("HeapProfiler.getSamplingProfile");
    const builder = new ProfileBuilder();
    const visit = (
      node: HeapProfiler.SamplingHeapProfileNode,
      callers: readonly number[],
    ): void => {
      const stack = builder.add(node.callFrame, callers, node.selfSize);
      for (const child of node.children) visit(child, stack);
    };
    visit(profile.head, []);
    return builder.reply("inuse_space", "bytes", 0);
  }
}

/** Converts a call tree. pprof merges nodes of the same function by itself. */
class ProfileBuilder {
  readonly #strings = new pprof.StringTable();
  readonly #functions: pprof.Function[] = [];
  readonly #locations: pprof.Location[] = [];
  readonly #samples: pprof.Sample[] = [];

  /** Adds a node with its own cost. Returns its stack of location ids, innermost first. */
  add(frame: Runtime.CallFrame, callers: readonly number[], cost: number): number[] {
    const id = this.#locations.length + 1;
    const line = frame.lineNumber + 1;
    // pprof hides whatever is in parentheses, as V8's "(garbage collector)" is.
    const label =
      frame.functionName.replaceAll(/[()]/g, "") || `${frame.url.split("/").at(-1)}:${line}`;
    const name = this.#strings.dedup(label);
    const filename = this.#strings.dedup(frame.url.replace("file://", ""));
    this.#functions.push(new pprof.Function({ id, name, filename }));
    this.#locations.push(new pprof.Location({ id, line: [{ functionId: id, line }] }));
    const stack = [id, ...callers];
    if (cost > 0) this.#samples.push(new pprof.Sample({ locationId: stack, value: [cost] }));
    return stack;
  }

  reply(type: string, unit: string, durationNanos: number): HttpReply {
    const valueType = { type: this.#strings.dedup(type), unit: this.#strings.dedup(unit) };
    const profile = new pprof.Profile({
      sampleType: [valueType],
      periodType: valueType,
      sample: this.#samples,
      location: this.#locations,
      function: this.#functions,
      stringTable: this.#strings,
      timeNanos: BigInt(wallMs()) * 1_000_000n,
      durationNanos,
    });
    const body = gzipSync(profile.encode());
    return { status: 200, headers: [["Content-Type", "application/octet-stream"]], body };
  }
}

function textReply(status: number, text: string): HttpReply {
  return { status, headers: [["Content-Type", "text/plain; charset=utf-8"]], body: `${text}\n` };
}
