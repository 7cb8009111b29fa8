/** `npm run bench -- security`: Skein and etcd with mutual TLS, with tokens and through JSON. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import path from "node:path";
import { parseArgs } from "node:util";
import { chooseDir } from "../compare.ts";
import { type DiskOptions, type Figures, reportFigures } from "../disk/figures.ts";
import { buildLoader, load, type LoadFlags } from "../loader.ts";
import { median } from "../proc.ts";
import { requireVerified, SLICE_WARMUP_SECONDS } from "../round.ts";
import { createCertificates, type Server, startServer } from "../servers.ts";
import { SHORT } from "../workloads.ts";
import { loadGateway, type Measurement, post, type Workload } from "./gateway.ts";
import { measureIdle } from "./idle.ts";

/** `plain` is the baseline that shows what each feature costs. */
export const SECURITY_MODES = ["plain", "tls", "token", "gateway"];
/** Performance targets, as ratios to etcd. */
const THROUGHPUT_RATIO_MIN = 2.5;
const CPU_RATIO_MAX = 1 / 3;

const HEADINGS = ["mode", "call", "ops/s", "etcd", "ratio", "CPU µs/op", "etcd", "ratio"];
const ABOUT = `Skein and etcd 3.7 alternate; ratios are the medians of these pairs. gRPC: 16
connections with 8 calls each, random keys, values of 256 bytes. \`tls\`: mutual TLS 1.3 with
AES-128-GCM. \`token\`: a simple token of a non-root user, in cleartext. \`gateway\`: 128 HTTP/1.1
connections, all on one key.`;

type Options = DiskOptions & { readonly seconds: number };
type Client = (workload: Workload, seconds: number) => Promise<Measurement>;

/** Enables authentication. Returns the token of a user with access to skein-load's keys only. */
async function enableAuth(server: Server): Promise<string> {
  for (const name of ["root", "bench"]) {
    await post(server, "auth/user/add", { name, password: name });
    await post(server, "auth/role/add", { name });
    await post(server, "auth/user/grant", { user: name, role: name });
  }
  for (const perm of [
    { permType: "READWRITE", key: btoa("bench/"), range_end: btoa("bench0") },
    { permType: "READ", key: btoa("probe") },
  ]) {
    await post(server, "auth/role/grant", { name: "bench", perm });
  }
  await post(server, "auth/enable", {});
  return (await post(server, "auth/authenticate", { name: "bench", password: "bench" })).token!;
}

/** Preloads the server, and returns the function that measures it. */
async function prepare(server: Server, mode: string, common: LoadFlags): Promise<Client> {
  const flags = { ...common, addr: server.address, pid: server.pid, "timeout-ms": 60_000 };
  requireVerified(await load({ ...flags, workload: "preload", inflight: 2 }));
  if (mode === "gateway") return (workload, seconds) => loadGateway(server, workload, seconds);
  const credentials = mode === "token" ? { token: await enableAuth(server) } : {};
  let seed = 1;
  return async (workload, seconds) => {
    seed += 1;
    const run = { ...flags, ...credentials, workload, seconds, warmup: SLICE_WARMUP_SECONDS, seed };
    const result = requireVerified(await load(run));
    return { throughput: result.throughput, cpuUsPerOp: result.cpu_us_per_op };
  };
}

/** `clients` are those of Skein and of etcd, in this order. */
async function measureRow(clients: readonly Client[], workload: Workload, options: Options) {
  for (const client of clients) await client(workload, SHORT.warmupSeconds);
  const ours: Measurement[] = [];
  const theirs: Measurement[] = [];
  for (let round = 0; round < options.rounds; round++) {
    ours.push(await clients[0]!(workload, options.seconds));
    theirs.push(await clients[1]!(workload, options.seconds));
  }
  const ratio = (figure: keyof Measurement) =>
    median(ours.map((each, round) => each[figure] / theirs[round]![figure]));
  const cellsOf = (figure: keyof Measurement, digits: number) => [
    ...[ours, theirs].map((runs) => median(runs.map((each) => each[figure])).toFixed(digits)),
    ratio(figure).toFixed(2),
  ];
  return {
    cells: [workload, ...cellsOf("throughput", 0), ...cellsOf("cpuUsPerOp", 1)],
    isMet: ratio("throughput") >= THROUGHPUT_RATIO_MIN && ratio("cpuUsPerOp") <= CPU_RATIO_MAX,
  };
}

async function measureMode(mode: string, options: Options): Promise<Figures["rows"]> {
  const baseDir = mkdtempSync(path.join(options.baseDir, "skein-security-"));
  const servers: Server[] = [];
  try {
    const tls = mode === "tls" ? await createCertificates(baseDir) : undefined;
    const clients: Client[] = [];
    for (const name of ["skein", "etcd-3.7"] as const) {
      const server = await startServer({ name, baseDir, tls });
      servers.push(server);
      clients.push(await prepare(server, mode, { ...tls?.loadFlags, keys: options.keys }));
    }
    const rows = [];
    for (const workload of ["range", "put"] as const) {
      const { cells, isMet } = await measureRow(clients, workload, options);
      console.log(mode, ...cells);
      rows.push({ cells: [mode, ...cells], isMet });
    }
    return rows;
  } finally {
    await Promise.all(servers.map((server) => server.stop()));
    rmSync(baseDir, { recursive: true, force: true });
  }
}

/** Returns the exit code: 1 when a target was missed. @throws Error when a request fails. */
export async function runSecurity(argv: readonly string[]): Promise<number> {
  const { values } = parseArgs({
    args: argv.slice(1),
    options: {
      modes: { type: "string", default: SECURITY_MODES.join() },
      rounds: { type: "string", default: "5" },
      keys: { type: "string", default: String(SHORT.keys) },
      seconds: { type: "string", default: "1" },
      against: { type: "string" },
      dir: { type: "string", default: chooseDir() },
      record: { type: "boolean", default: false },
    },
  });
  const keys = Number(values.keys);
  const rounds = Number(values.rounds);
  const seconds = Number(values.seconds);
  if (!(keys > 0 && rounds > 0 && seconds > 0)) {
    throw new Error("--keys, --rounds and --seconds need positive numbers");
  }
  const modes = values.modes.split(",");
  if (!modes.every((mode) => SECURITY_MODES.includes(mode))) {
    throw new Error(`--modes ${values.modes}: ${SECURITY_MODES.join(", ")}`);
  }
  // Report a missing tool before the first measurement.
  if (modes.includes("tls")) buildLoader({ withTls: true });
  if (modes.includes("gateway") && spawnSync("h2load", ["--version"]).error !== undefined) {
    throw new Error("h2load is missing: install nghttp2-client");
  }
  const options = { keys, rounds, seconds, baseDir: values.dir, argv, isRecording: values.record };
  if (values.against !== undefined)
    reportFigures(await measureIdle(values.against, options), options);
  const rows = [];
  for (const mode of modes) rows.push(...(await measureMode(mode, options)));
  const title = `TLS, tokens and the gateway, ${keys.toLocaleString("en-US")} keys`;
  return reportFigures({ title, about: ABOUT, headings: HEADINGS, rows }, options);
}
