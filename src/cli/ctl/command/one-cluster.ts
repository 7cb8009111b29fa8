import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { EtcdError } from "../../../client/index.ts";
import type { Io } from "../io.ts";
import { log } from "../log.ts";
import type { Session } from "./session.ts";

/** How long the other endpoints may take after the first has answered, in ms. */
const GRACE_MS = 1000;

/**
 * The endpoints that have shown the same cluster id. A command that writes what it has read must
 * use only these: with a wrong endpoint, it would read from one cluster and write to another.
 * @throws ToolError if two clusters answer; EtcdError if no endpoint does.
 */
export async function endpointsOfOneCluster(session: Session, io: Io): Promise<readonly string[]> {
  const { endpoints, timeoutMs } = session;
  if (endpoints.length === 1) return endpoints;
  const late = new AbortController();
  let timer: NodeJS.Timeout | undefined;
  const ask = async (endpoint: string): Promise<bigint | EtcdError> => {
    const client = await session.client([endpoint], { logsInNow: false });
    try {
      const options = { serializable: true, timeoutMs, signal: late.signal };
      const { header } = await client.cluster.memberList(options);
      timer ??= setTimeout(() => late.abort(), GRACE_MS);
      return header.clusterId;
    } catch (error) {
      if (error instanceof EtcdError) return error;
      throw error;
    } finally {
      client.close();
    }
  };
  const answers = await Promise.all(endpoints.map(ask)).finally(() => clearTimeout(timer));
  const byCluster = Map.groupBy(
    endpoints.filter((_, at) => typeof answers[at] === "bigint"),
    (endpoint) => answers[endpoints.indexOf(endpoint)] as bigint,
  );
  const [only, ...others] = byCluster.values();
  if (only === undefined) throw answers[0];
  if (others.length === 0) {
    for (const endpoint of endpoints.filter((each) => !only.includes(each))) {
      log(io, "warn", "not using an endpoint that has not shown its cluster id", { endpoint });
    }
    return only;
  }
  const lists = [...byCluster].map(([id, list]) => `${list.join(",")} of ${id.toString(16)}`);
  throw new ToolError(
    Exit.error,
    `the endpoints are of different clusters: ${lists.join("; ")}. Correct --endpoints.`,
  );
}
