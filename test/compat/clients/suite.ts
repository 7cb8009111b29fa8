/**
 * Runs clients that others have written against Skein: grpc-js and etcd3 (Node), etcd's own client
 * (grpc-go), etcd3 (Python, gRPC's C core) and jetcd (grpc-java). Each has its own HTTP/2
 * implementation. There is a case for every public method; as all of them pass against etcd, a
 * failure is a fault of Skein.
 */
import { readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { variantsFor } from "../../sample.ts";
import { type ServerProgram, skeinProgram, startServer } from "../ctl/servers.ts";
import { oraclePath } from "../oracles/oracles.ts";
import { runFramingCases } from "./node/framing.ts";
import { runNodeClients } from "./node/main.ts";
import {
  type ClientProgram,
  goClient,
  nodeClient,
  javaClient,
  pythonClient,
  RunningClient,
} from "./programs.ts";
import { survive } from "./survive.ts";
import { count, describe, judge, type Report, type Unserved } from "./verdict.ts";

/** A client under test: one program, or several in a row, against a server of its own. */
interface Judge {
  readonly title: string;
  readonly unserved: Unserved;
  /** True when its methods are listed in methods.txt. */
  readonly isListed: boolean;
  /** True when it takes minutes; it then runs with `--size full` only. */
  readonly isLong?: true;
  /**
   * Builds what is needed and returns a function that runs the client against a server. @throws
   * Error when the client cannot be built here.
   */
  readonly prepare: () => (server: ServerProgram) => Promise<Report>;
}

const JUDGES: readonly Judge[] = [
  {
    title: "Go: go.etcd.io/etcd/client/v3",
    isListed: true,
    unserved: {},
    prepare: () => alone([goClient()]),
  },
  {
    title: "Node: etcd3",
    isListed: true,
    unserved: {},
    prepare: () => (server) => withServer(server, runNodeClients),
  },
  {
    title: "Python: etcd3 (cslab-etcd3)",
    isListed: true,
    unserved: {},
    prepare: () => alone([pythonClient("interop.py"), pythonClient("methods.py")]),
  },
  {
    title: "Python: the tests that etcd3 brings",
    isListed: false,
    isLong: true,
    unserved: {},
    prepare: () => alone([pythonClient("own.py")]),
  },
  {
    title: "Java: jetcd-core",
    isListed: true,
    unserved: {},
    prepare: () => alone([javaClient()]),
  },
  watchingWithEtcd3gw("deletion", "0"),
  { ...watchingWithEtcd3gw("ten_watchers", "256MiB"), isLong: true },
  { ...watchingWithEtcd3gw("sixty_watchers", "1GiB"), isLong: true },
  {
    title: "Node: pings and frames",
    isListed: false,
    unserved: {},
    prepare: () => runFramingCases,
  },
  surviving("Go", goClient),
  surviving("Node", nodeClient),
  surviving("Java", javaClient),
];

/** A case of `gateway.py`. etcd3gw takes each HTTP chunk of a watch for one message. */
function watchingWithEtcd3gw(name: string, memoryLimit: string): Judge {
  return {
    title: `Python: etcd3gw, ${name}`,
    isListed: false,
    unserved: {},
    prepare: () => {
      const program = pythonClient("gateway.py");
      return (server) =>
        withServer(
          server,
          (endpoint) => new RunningClient(program, [endpoint, name]).report(),
          server.label === "skein" ? [`--memory-limit=${memoryLimit}`] : [],
        );
    },
  };
}

/** A client that must keep its lease, lock and watch while connections and servers are lost. */
function surviving(name: string, program: () => ClientProgram): Judge {
  return {
    title: `${name}, while connections and servers are lost`,
    isListed: false,
    unserved: {},
    prepare: () => {
      const made = program();
      return (server) => survive(made, server);
    },
  };
}

/**
 * Runs every client that can be built here against Skein and etcd. At CI size, runs only against
 * Skein: the Go client, and the clients of one other language, chosen by the seed.
 * `--only TEXT` selects the clients whose titles contain TEXT.
 */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const languages = ["Go", ...variantsFor(["Node", "Python", "Java"], { seed, size })];
  const only = args.includes("--only") ? args[args.indexOf("--only") + 1]! : "";
  const ready = JUDGES.filter(({ title }) => title.includes(only)).flatMap((each) => {
    const isSampled = each.isLong !== true && languages.some((name) => each.title.startsWith(name));
    if (size === "ci" && !isSampled) return [];
    try {
      return [{ ...each, judge: each.prepare() }];
    } catch (error) {
      if (process.env["CI"]) throw error;
      console.log(`${each.title}: skipped, it cannot be had here (${String(error)})`);
      return [];
    }
  });
  const lines: string[] = [];
  const listed = new Map<string, Report>();
  for (const server of size === "full" ? [etcdProgram(), skeinProgram()] : [skeinProgram()]) {
    const isOurs = server.label === "skein";
    const judging = ready.map(async ({ title, unserved, isListed, judge: ask }) => {
      // An error becomes a line of the report, so that the other clients still finish and stop
      // their servers.
      const said = await ask(server).catch((error: unknown) => [`FAIL ${String(error)}`]);
      const report = judge(said, isOurs ? unserved : {});
      for (const line of report) console.log(`${server.label}, ${title}: ${line}`);
      lines.push(...report);
      if (isOurs && isListed) listed.set(title, report);
    });
    await Promise.all(judging);
  }
  lines.push(...keepDocs(listed, args.includes("--write-docs")));
  return count(lines);
}

function etcdProgram(): ServerProgram {
  const etcd = oraclePath("etcd", "3.7");
  if (etcd === undefined) throw new Error("etcd 3.7 is missing: npm run oracles");
  return { label: "etcd", command: etcd, prefix: ["--log-level=error"] };
}

function alone(programs: readonly ClientProgram[]): (server: ServerProgram) => Promise<Report> {
  return (server) =>
    withServer(server, async (endpoint) => {
      const lines: string[] = [];
      for (const program of programs) {
        lines.push(...(await new RunningClient(program, [endpoint]).report()));
      }
      return lines;
    });
}

async function withServer(
  program: ServerProgram,
  use: (endpoint: string) => Promise<Report>,
  flags: readonly string[] = [],
): Promise<Report> {
  const server = await startServer(program, ["--bcrypt-cost=4", ...flags]);
  try {
    return await use(server.endpoint);
  } finally {
    await server.stop();
  }
}

/**
 * Compares the lists in methods.txt with the reports, or writes them when `mayWrite`.
 * Clients that did not run keep their list. Returns a line with the result.
 */
function keepDocs(listed: ReadonlyMap<string, Report>, mayWrite: boolean): Report {
  const page = path.join(import.meta.dirname, "methods.txt");
  const text = readFileSync(page, "utf8");
  const reports = new Map(listed);
  const parts = text.split(/^### /m).map((part, at) => {
    const title = part.slice(0, part.indexOf("\n"));
    const report = at === 0 ? undefined : reports.get(title);
    reports.delete(title);
    return at === 0 ? part : report === undefined ? `### ${part}` : describe(title, report);
  });
  for (const [title, report] of reports) parts.push(describe(title, report));
  const wanted = `${parts.map((part) => part.trim()).join("\n\n")}\n`;
  if (mayWrite) writeFileSync(page, wanted);
  const isKept = mayWrite || wanted === text;
  return [isKept ? "ok methods.txt" : "FAIL methods.txt: run this again with --write-docs"];
}
