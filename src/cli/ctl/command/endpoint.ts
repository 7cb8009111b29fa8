import { EtcdError } from "../../../client/index.ts";
import { refusalsOf } from "../print/rows.ts";
import type { Client } from "../../../client/index.ts";
import { goDuration } from "../../../base/go/go-text.ts";
import { toByteString } from "../../../base/text.ts";
import { ToolError, Exit } from "../../../base/terminal/exit.ts";
import type { Command, Invocation, Io } from "../io.ts";
import type { EndpointHash, EndpointHealth, EndpointStatus } from "../print/printer.ts";
import { ALARM_NAMES } from "../print/simple.ts";
import { CLUSTER_FLAG } from "./global-flags.ts";
import { saturated } from "./key-args.ts";
import { errorText, exposesLogin, withSession } from "./session.ts";
import type { Session } from "./session.ts";

/** The key need not exist: the health check only needs a linearizable read. */
const HEALTH_KEY = "health";

/** The endpoints to ask: the given ones, or with `--cluster` those of all members. */
async function endpointsOf(invocation: Invocation, session: Session): Promise<readonly string[]> {
  if (!invocation.flags.flag("cluster")) return session.endpoints;
  try {
    const client = await session.client();
    const { members } = await client.cluster.memberList({ timeoutMs: session.timeoutMs });
    return members.flatMap(({ clientURLs }) => {
      const safe = clientURLs.filter((url) => !exposesLogin([url], session.clientOptions));
      // A member must not go unreported. Without a safe URL, its client fails with the reason.
      return (safe.length > 0 ? safe : clientURLs).map(toByteString);
    });
  } catch (error) {
    const text = "failed to fetch endpoints from etcd cluster member list";
    throw new ToolError(Exit.error, `${text}: ${errorText(error)}`);
  }
}

/** The active alarms as an error text; empty when there are none. */
async function alarmError(client: Client, timeoutMs: number): Promise<string> {
  try {
    const { alarms } = await client.maintenance.alarmList({ timeoutMs });
    if (alarms.length === 0) return "";
    const names = alarms.map(
      ({ alarm }) => `${alarm > 0 ? (ALARM_NAMES[alarm] ?? "UNKNOWN") : "UNKNOWN"} `,
    );
    return `Active Alarm(s): ${names.join("")}`;
  } catch {
    return "Unable to fetch the alarm list";
  }
}

async function probe(endpoint: string, session: Session, io: Io): Promise<EndpointHealth> {
  let client: Client;
  try {
    client = await session.client([endpoint]);
  } catch (error) {
    const text = error instanceof ToolError ? error.message : errorText(error);
    return { endpoint, health: false, took: "", error: text };
  }
  const startMs = io.nowMs();
  let error = "";
  try {
    await client.kv.range(HEALTH_KEY, { timeoutMs: session.timeoutMs });
  } catch (failure) {
    // The cluster needed a quorum even to refuse the request, so it is healthy.
    const refused = failure instanceof EtcdError && failure.code === "PermissionDenied";
    if (!refused) error = errorText(failure);
  }
  const tookMs = io.nowMs() - startMs;
  if (error === "") {
    error = await alarmError(client, Math.max(1, session.timeoutMs - tookMs));
  }
  if (error === "") error = await refusalError(client, session.timeoutMs);
  return { endpoint, health: error === "", took: goDuration(tookMs), error };
}

/** Skein's own reasons to refuse writes. Empty if there is none, or the user may not ask. */
async function refusalError(client: Client, timeoutMs: number): Promise<string> {
  const status = await client.maintenance.status({ timeoutMs }).catch(() => null);
  return status === null ? "" : refusalsOf(status).join(". ");
}

function runHealth(invocation: Invocation): Promise<number> {
  return withSession(invocation, async (session) => {
    const endpoints = await endpointsOf(invocation, session);
    const list = await Promise.all(endpoints.map((each) => probe(each, session, invocation.io)));
    session.printer.endpointHealth(list);
    if (list.some((each) => each.error !== "")) {
      throw new ToolError(Exit.error, "unhealthy cluster");
    }
    return Exit.ok;
  });
}

/** Calls each endpoint in sequence. Failures are printed and omitted from the result. */
async function callEach<T>(
  invocation: Invocation,
  session: Session,
  what: string,
  request: (endpoint: string, client: Client) => Promise<T>,
): Promise<{ readonly list: readonly T[]; readonly failure: string | null }> {
  const list: T[] = [];
  let failure: string | null = null;
  for (const endpoint of await endpointsOf(invocation, session)) {
    const client = await session.client([endpoint]);
    try {
      list.push(await request(endpoint, client));
    } catch (error) {
      failure = errorText(error);
      invocation.io.err(`Failed to get the ${what} of endpoint ${endpoint} (${failure})\n`);
    }
    client.close();
  }
  return { list, failure };
}

function runStatus(invocation: Invocation): Promise<number> {
  return withSession(invocation, async (session) => {
    const { timeoutMs } = session;
    const { list, failure } = await callEach<EndpointStatus>(
      invocation,
      session,
      "status",
      async (endpoint, client) => ({
        endpoint,
        status: await client.maintenance.status({ timeoutMs }),
      }),
    );
    session.printer.endpointStatus(list);
    return failure === null ? Exit.ok : Exit.error;
  });
}

function runHashKv(invocation: Invocation): Promise<number> {
  return withSession(invocation, async (session) => {
    const { timeoutMs } = session;
    const revision = saturated(invocation.flags.number("rev"));
    const { list, failure } = await callEach<EndpointHash>(
      invocation,
      session,
      "hash",
      async (endpoint, client) => ({
        endpoint,
        hashKv: await client.maintenance.hashKv({ revision, timeoutMs }),
      }),
    );
    session.printer.endpointHashKv(list);
    if (failure !== null) throw new ToolError(Exit.error, failure);
    return Exit.ok;
  });
}

/** The commands `endpoint health`, `endpoint status` and `endpoint hashkv`. */
export const ENDPOINT: Command = {
  name: "endpoint",
  summary: "Commands about single endpoints",
  group: "Cluster maintenance commands",
  sharedFlags: [CLUSTER_FLAG],
  children: [
    {
      name: "hashkv",
      summary: "Hashes the history of the endpoints' keys",
      argsMax: 0,
      run: runHashKv,
      flags: [
        { name: "rev", type: "int64", fallback: "0", usage: "last revision to hash (0: newest)" },
      ],
    },
    {
      name: "health",
      summary: "Checks whether the endpoints are healthy",
      argsMax: 0,
      run: runHealth,
    },
    {
      name: "status",
      summary: "Shows the state of the endpoints",
      examples: ["skeinctl endpoint status --cluster -w table"],
      argsMax: 0,
      run: runStatus,
    },
  ],
};
