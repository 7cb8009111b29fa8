// A member without authentication, and every subcommand beside it.
import { once } from "node:events";
import http from "node:http";
import { text } from "node:stream/consumers";
import { SUBCOMMANDS } from "../../../src/cli/server/subcommands.ts";
import { Client } from "../../../src/client/index.ts";
import { until } from "../../until.ts";
import { listeningPorts } from "../abuse/programs.ts";
import { startTool, type Tool } from "../abuse/tools.ts";
import { spawnServer, withTempDir } from "../program.ts";
import { ANY_PORT_URL, freePort } from "../server-process.ts";

/** Requests that read or write data at some listener, as `METHOD TARGET BODY`. */
export const DATA_REQUESTS = [
  "GET /v2/keys?recursive=true",
  "GET /v2/members",
  "PUT /v2/keys/stolen?value=1",
  'POST /v3/kv/put {"key":"eA=="}',
  "POST /v3/cluster/member/list {}",
  "GET /debug/vars",
  "GET /members",
  "GET /raft/probing",
  "GET /self",
  "GET /v1/catalog/nodes",
  "PUT /v1/kv/stolen 1",
  "GET /v1/data",
  "PUT /v1/data/stolen 1",
];

/** The running programs. */
export interface AllPrograms {
  /** By subcommand, and `member`. */
  readonly tools: Readonly<Record<string, Tool>>;
  /** Every port on which one of them listens, with the name of the program. */
  readonly listeners: readonly (readonly [name: string, port: number])[];
  readonly client: Client;
}

/** Sends `METHOD TARGET BODY` on a new connection. The status is 0 if the response broke off. */
export async function ask(port: number, line: string, options: http.RequestOptions = {}) {
  const [method, path, body] = line.split(" ");
  const request = http.request({ host: "127.0.0.1", port, method, path, agent: false, ...options });
  try {
    const [response] = (await once(request.on("error", () => {}).end(body), "response")) as [
      http.IncomingMessage,
    ];
    return { status: response.statusCode!, body: await text(response) };
  } catch (error) {
    return { status: 0, body: String(error) };
  }
}

/** The flags of a member with the v2 API. */
export function memberFlags(dir: string, port: number): string[] {
  const urls = [
    `--listen-client-urls=http://127.0.0.1:${port}`,
    `--listen-peer-urls=${ANY_PORT_URL}`,
  ];
  return [`--data-dir=${dir}/data`, "--enable-v2", "--unsafe-no-fsync", ...urls];
}

/** Runs `use` while all programs run with `inject.ts` loaded. `flags` are by program. */
export function withAllPrograms<T>(
  flags: Readonly<Record<string, string[]>>,
  use: (all: AllPrograms) => Promise<T>,
): Promise<T> {
  return withTempDir(async (dir) => {
    const env = { NODE_OPTIONS: `--import=${import.meta.resolve("./inject.ts")}` };
    const port = await freePort();
    const endpoint = `127.0.0.1:${port}`;
    const program = spawnServer([...memberFlags(dir, port), ...(flags["member"] ?? [])], env);
    const tools: Record<string, Tool> = { member: { program, port } };
    try {
      await program.saw(/ready to serve/);
      using client = new Client({ endpoints: endpoint });
      await client.kv.put("/m/secret", "1");
      await client.kv.put("/_metad/mapping/default/127.0.0.1/all", "/");
      for (const { name } of SUBCOMMANDS) {
        tools[name] = await startTool(name, { endpoint, dir }, flags[name], env);
      }
      await until(async () => (await ask(tools["metad"]!.port, "GET /self")).status === 200);
      const listeners = Object.entries(tools).flatMap(([name, tool]) =>
        listeningPorts(tool.program.child.pid!).map((each) => [name, each] as const),
      );
      return await use({ tools, listeners, client });
    } finally {
      for (const tool of Object.values(tools)) tool.program.kill("SIGKILL");
      await Promise.all(Object.values(tools).map((tool) => tool.program.exited));
    }
  });
}
