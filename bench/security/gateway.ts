/** Sends load to the JSON gateway with h2load over HTTP/1.1. h2load repeats one request body. */
import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import path from "node:path";
import { promisify } from "node:util";
import { cpuSeconds } from "../proc.ts";
import type { Sample } from "../round.ts";
import type { Server } from "../servers.ts";

/** As many requests in flight as in the gRPC rows. */
const CONNECTIONS = 128;
const VALUE = btoa("v".repeat(256));
/** h2load is killed when it takes this much longer than its measured time. */
const GRACE_MS = 30_000;
/** The range reads a preloaded key. The put has its own key, so that the range sees no history. */
const REQUESTS = {
  range: { key: btoa("bench/0000000000") },
  put: { key: btoa("bench/gateway"), value: VALUE },
};

export type Workload = keyof typeof REQUESTS;
export type Measurement = Pick<Sample, "throughput" | "cpuUsPerOp">;

/** Calls a method such as `kv/range`. @throws Error unless the status is 200. */
export async function post(server: Server, method: string, request: object) {
  const url = `http://${server.address}/v3/${method}`;
  const response = await fetch(url, { method: "POST", body: JSON.stringify(request) });
  if (!response.ok) throw new Error(`${server.name} ${method}: ${await response.text()}`);
  return (await response.json()) as { header: { revision: string }; token?: string };
}

async function revisionOf(server: Server): Promise<number> {
  return Number((await post(server, "kv/range", REQUESTS.range)).header.revision);
}

/** Measures one run. @throws Error for a failed request, a lost put or a range without a value. */
export async function loadGateway(
  server: Server,
  workload: Workload,
  seconds: number,
): Promise<Measurement> {
  const bodyFile = path.join(server.dataDir, "..", "request.json");
  writeFileSync(bodyFile, JSON.stringify(REQUESTS[workload]));
  const durationMs = Math.ceil(seconds * 1000);
  const args = ["--h1", `-c${CONNECTIONS}`, `-D${durationMs}ms`, `-d${bodyFile}`];
  args.push("-Hcontent-type: application/json", `http://${server.address}/v3/kv/${workload}`);
  const revisionBefore = await revisionOf(server);
  const cpuBefore = cpuSeconds(server.pid);
  const { stdout } = await promisify(execFile)("h2load", args, { timeout: durationMs + GRACE_MS });
  const cpuUs = (cpuSeconds(server.pid) - cpuBefore) * 1e6;
  const writes = (await revisionOf(server)) - revisionBefore;

  const count = (label: string) => Number(new RegExp(`(\\d+)\\)? ${label}`).exec(stdout)?.[1]);
  const ok = count("succeeded");
  const hasErrors = ["failed", "errored", "3xx", "4xx", "5xx"].some((label) => count(label) !== 0);
  // Not exact, because h2load abandons the requests in flight when its time is over.
  const isVerified = workload === "put" ? writes >= ok : count("data") >= ok * VALUE.length;
  if (ok === 0 || hasErrors || !isVerified) {
    throw new Error(`${server.name} gateway ${workload}, ${writes} writes:\n${stdout}`);
  }
  return { throughput: ok / seconds, cpuUsPerOp: cpuUs / ok };
}
