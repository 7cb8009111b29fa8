// `skein metad`: metadata by the caller's address.

import { isLoopback } from "../../base/address.ts";
import { jsonReply } from "../../wire/http1/reply.ts";
import { Metad } from "../../programs/metad/metad.ts";
import { CONTROL_PREFIX } from "../../programs/metad/mirror.ts";
import { parsePath } from "../../programs/metad/tree.ts";
import { type FlagSet, UsageError } from "../common/flags.ts";
import { flag, type ProgramCommand } from "./command.ts";
import { CLIENT_FLAGS } from "./client-flags.ts";
import { clientOptions, connect } from "./connect.ts";
import {
  CORS_FLAG,
  getRoutes,
  LISTENER_TLS_FLAGS,
  listenerTls,
  METRICS_FLAG,
  metricsReply,
  parseAddress,
  serveHttp,
  serveMetrics,
} from "./listen.ts";
import { PROCESS_FLAGS, runUntilSignal } from "./run-program.ts";
import type { ExchangeHandler } from "../../edge/http/exchange.ts";

/** The subcommand. */
export const COMMAND: ProgramCommand = {
  name: "metad",
  summary: "Serves each host its own metadata, by its IP address.",
  flags: [
    flag("listen", "string", ":80", "address of the metadata API"),
    flag("listen-manage", "string", "127.0.0.1:9611", "address of the management API"),
    flag("host-whitelist", "strings", "", "host names that browsers may use, or *"),
    CORS_FLAG,
    flag("prefix", "string", "", "prefix of the keys that metad serves and replaces (required)"),
    flag("group", "string", "default", "servers of one group share mappings and rules"),
    flag("xff", "bool", "false", "trust X-Forwarded-For; only if callers must pass a proxy"),
    ...CLIENT_FLAGS,
    ...LISTENER_TLS_FLAGS,
    METRICS_FLAG,
    ...PROCESS_FLAGS,
  ],
  argCount: 0,
  run: ({ flags }) =>
    runUntilSignal(flags, async (context) => {
      const { platform, signal } = context;
      const settings = settingsOf(flags);
      const client = connect(context, clientOptions(flags));
      const metad = new Metad({ ...settings, client, platform, signal });
      const others = getRoutes({
        "/metrics": () => metricsReply(context),
        "/health": async () => {
          const reason = await metad.problem();
          const health = reason === null ? { status: "up" } : { status: "down", reason };
          return jsonReply(reason === null ? 200 : 503, JSON.stringify(health));
        },
      });
      const manage: ExchangeHandler = (exchange) =>
        (exchange.request.target.startsWith("/v1/") ? metad.handleManagement : others)(exchange);
      if (!isLoopback(parseAddress(flags.text("listen-manage")))) {
        const remedy = "give --listen-manage a loopback address, or protect it with a firewall";
        platform.logger.log("warn", "other hosts can change metadata without a login", { remedy });
      }
      const tls = await listenerTls(context, flags);
      const address = await serveHttp(context, flags.text("listen"), metad.handleMetadata, tls);
      const management = await serveHttp(context, flags.text("listen-manage"), manage);
      await serveMetrics(context, flags, () => metad.problem());
      platform.logger.log("info", "serving metadata", { address, management });
      await context.serve();
    }),
};

function settingsOf(flags: FlagSet) {
  if (!flags.changed("prefix")) {
    throw new UsageError(
      "--prefix is required, because metad can delete every key below it. Give one such as " +
        "/metadata, or / if no other program uses the cluster",
    );
  }
  const prefix = ["", ...parsePath(flags.text("prefix")), ""].join("/");
  const group = flags.text("group");
  if (prefix.startsWith(CONTROL_PREFIX)) {
    throw new UsageError(`--prefix must be outside ${CONTROL_PREFIX}, which holds the rules`);
  }
  if (!/^[^/]+$/.test(group)) throw new UsageError("--group must be a name without a slash");
  const managementHosts = flags.list("host-whitelist");
  return { prefix, group, managementHosts, trustsForwardedFor: flags.flag("xff") };
}
