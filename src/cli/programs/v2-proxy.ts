// `skein v2-proxy`: the v2 API in front of any cluster that has the v3 API.

import { type Client, EtcdError } from "../../client/index.ts";
import { errorReply, jsonReply } from "../../wire/http1/reply.ts";
import type { HttpReply } from "../../platform/http.ts";
import { V2Api } from "../../programs/v2/v2-api.ts";
import { flag, type ProgramCommand } from "./command.ts";
import { CLIENT_FLAGS } from "./client-flags.ts";
import { clientOptions, connect } from "./connect.ts";
import {
  CORS_FLAG,
  getRoutes,
  healthReply,
  LISTENER_TLS_FLAGS,
  listenerTls,
  METRICS_FLAG,
  metricsReply,
  serveHttp,
  serveMetrics,
} from "./listen.ts";
import { PROCESS_FLAGS, runUntilSignal } from "./run-program.ts";
import type { ExchangeHandler } from "../../edge/http/exchange.ts";

/** Time limit of the cluster's answer for `/health` and `/version`. */
const PROBE = { timeoutMs: 3000 } as const;

/** The subcommand. */
export const COMMAND: ProgramCommand = {
  name: "v2-proxy",
  summary: "Serves etcd's v2 API, and stores its keys in a v3 cluster.",
  flags: [
    flag("listen-addr", "string", "127.0.0.1:4001", "address for v2 clients"),
    flag("advertise-client-urls", "strings", "", "URLs to report; default: that of the request"),
    CORS_FLAG,
    ...CLIENT_FLAGS,
    ...LISTENER_TLS_FLAGS,
    METRICS_FLAG,
    ...PROCESS_FLAGS,
  ],
  argCount: 0,
  run: ({ flags }) =>
    runUntilSignal(flags, async (context) => {
      const { clock, logger, metrics, memory } = context.platform;
      const { auth, ...connection } = clientOptions(flags);
      const service = connect(context, auth === undefined ? connection : { ...connection, auth });
      const api = new V2Api({
        clock,
        logger,
        metrics,
        service,
        callers: connect(context, connection),
        memory,
        proxyUrls: flags.list("advertise-client-urls"),
      });
      // At once, so that the shutdown does not wait for watches.
      context.signal.addEventListener("abort", () => api.close());
      const check = async (): Promise<string | null> =>
        (await api.problem()) ?? service.kv.range("/skein/v2/", PROBE).then(() => null, messageOf);
      const others = getRoutes({
        "/health": () => healthReply(check),
        "/metrics": () => metricsReply(context),
        "/version": () => versionReply(service),
      });
      const handler: ExchangeHandler = (exchange) =>
        (exchange.request.target.startsWith("/v2/") ? api.handle : others)(exchange);
      const tls = await listenerTls(context, flags);
      const address = await serveHttp(context, flags.text("listen-addr"), handler, tls);
      await serveMetrics(context, flags, check);
      logger.log("info", "serving the v2 API", { address });
      await context.serve();
    }),
};

function messageOf(error: unknown): string {
  if (error instanceof EtcdError) return error.message;
  throw error;
}

async function versionReply(client: Client): Promise<HttpReply> {
  try {
    const { version } = await client.maintenance.status(PROBE);
    const etcdcluster = version.replace(/^(\d+\.\d+).*/, "$1.0");
    return jsonReply(200, JSON.stringify({ etcdserver: version, etcdcluster }));
  } catch (error) {
    return errorReply(503, messageOf(error));
  }
}
