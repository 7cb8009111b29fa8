// `skein zookeeper`: ZooKeeper's client protocol in front of any cluster that has the v3 API.

import { once } from "node:events";
import { isLoopback } from "../../base/address.ts";
import { splitHostPort } from "../../base/go-url.ts";
import type { TlsEndpoint } from "../../platform/tls.ts";
import type { ZkPort } from "../../programs/zookeeper/server/port.ts";
import { ZooKeeperServer } from "../../programs/zookeeper/zookeeper.ts";
import { lazy } from "../common/command-tree.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { type FlagSet, UsageError } from "../common/flags.ts";
import { CLIENT_FLAGS } from "./client-flags.ts";
import { flag, type ProgramCommand } from "./command.ts";
import { clientOptions, connect } from "./connect.ts";
import { listen, LISTENER_TLS_FLAGS, listenerTls, METRICS_FLAG } from "./listen.ts";
import { parseAddress, serveMetrics } from "./listen.ts";
import { PROCESS_FLAGS, type ProgramContext, runUntilSignal } from "./run-program.ts";
import { PREFIX_FLAG, prefixOf, SETTINGS_FLAGS, settingsOf } from "./zookeeper-flags.ts";
import { TREE_BYTES_FLAG, treeBytesOf } from "./zookeeper-flags.ts";

/** The subcommand. */
export const COMMAND: ProgramCommand = {
  name: "zookeeper",
  summary: "Serves ZooKeeper's client protocol, and stores the nodes in a cluster.",
  flags: [
    flag("listen-addr", "string", "127.0.0.1:2181", "address for clients"),
    flag("secure-listen-addr", "string", "", "address with TLS; --listen-addr then has no TLS"),
    PREFIX_FLAG,
    TREE_BYTES_FLAG,
    ...SETTINGS_FLAGS,
    ...CLIENT_FLAGS,
    ...LISTENER_TLS_FLAGS,
    METRICS_FLAG,
    ...PROCESS_FLAGS,
  ],
  children: [
    lazy("import", async () => (await import("./zookeeper-import.ts")).IMPORT_COMMAND),
    lazy("repair", async () => (await import("./zookeeper-repair.ts")).REPAIR_COMMAND),
  ],
  argCount: 0,
  run: ({ flags }) => runUntilSignal(flags, (context) => serveZooKeeper(context, flags)),
};

async function serveZooKeeper(context: ProgramContext, flags: FlagSet): Promise<void> {
  const { platform, signal } = context;
  const stopped = once(signal, "abort");
  const prefix = prefixOf(flags);
  const server = new ZooKeeperServer({
    platform,
    prefix,
    settings: settingsOf(flags),
    treeBytesMax: treeBytesOf(flags),
    client: connect(context, clientOptions(flags)),
  });
  await serveMetrics(
    context,
    flags,
    () => server.problem(),
    () => server.unreadiness(),
  );
  // The steps run in reverse order, so the listeners are closed before this one.
  context.onStop(() => server.stop());
  const addresses = await listenForClients(context, flags, server.port);
  await Promise.race([server.start(), stopped]).catch((error: Error) => {
    throw new ToolError(Exit.error, `cannot serve ${prefix}: ${error.message}`);
  });
  if (signal.aborted) return;
  platform.logger.log("info", "serving the ZooKeeper protocol", addresses);
  await context.serve();
}

/** Returns the bound addresses. @throws UsageError, ToolError */
export async function listenForClients(
  context: ProgramContext,
  flags: FlagSet,
  port: ZkPort,
): Promise<{ address: string; secureAddress?: string }> {
  const clientCertAuth = flags.text("trusted-ca-file") !== "";
  const open = async (address: string, tls?: TlsEndpoint): Promise<string> => {
    const bound = await listen(context, address, port.accept, { tls });
    const isSecure = tls !== undefined;
    port.numbers[isSecure ? "secure" : "plain"] = Number(splitHostPort(bound)?.[1] ?? -1);
    const needsLogin = port.settings.requiresAuth || (isSecure && clientCertAuth);
    if (!needsLogin && !isLoopback(parseAddress(address))) {
      context.platform.logger.log("warn", "other hosts can open sessions without a login", {
        address: bound,
        remedy: "Set --require-auth, unless the network is trusted.",
      });
    }
    return bound;
  };
  const tls = await listenerTls(context, flags, { clientCertAuth, reportsSubject: true });
  const first = flags.text("listen-addr");
  const second = flags.text("secure-listen-addr");
  if (second === "") return { address: await open(first, tls) };
  if (!tls) throw new UsageError("--secure-listen-addr needs --cert-file and --key-file");
  return { address: await open(first), secureAddress: await open(second, tls) };
}
