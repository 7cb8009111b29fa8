// The process of `skeinctl console`.

import { isLoopback } from "../../base/address.ts";
import { ACTIVITY_INTERVAL_MS } from "../../base/metrics/activity.ts";
import type { ClientOptions } from "../../client/index.ts";
import { nodePlatform } from "../../client/node-socket.ts";
import { parseEndpoint } from "../../client/transport/endpoint.ts";
import type { PoolOptions } from "../../client/transport/pool.ts";
import { CONSOLE_PATH } from "../../edge/http/console.ts";
import { ClusterAccess } from "../../programs/console/cluster-access.ts";
import { ConsoleRoutes, type ConsoleRoutesOptions } from "../../programs/console/routes.ts";
import { behindSecretPath } from "../../programs/console/secret-path.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { FlagSet } from "../common/flags.ts";
import { userOf } from "./connect.ts";
import { parseAddress, serveStreamingHttp } from "./listen.ts";
import { PROCESS_FLAGS, type ProgramContext, runUntilSignal } from "./run-program.ts";

/** The defaults of skeinctl's --max-request-bytes and --max-recv-bytes. */
const SEND_BYTES_MAX = 2 * 1024 * 1024;
const RECEIVE_BYTES_MAX = 2 ** 31 - 1;

/** What skeinctl has read from its flags and its environment. */
export interface ConsoleSettings extends Pick<ConsoleRoutesOptions, "examiner" | "connection"> {
  /** skeinctl's endpoints, certificates and user. `keepalive` and `connectTimeoutMs` are set. */
  readonly client: ClientOptions;
  readonly listenAddress: string;
  readonly isReadOnly: boolean;
  /** The file that `client` reads, if it reads no cluster. */
  readonly snapshot: ConsoleRoutesOptions["snapshot"];
  readonly findTime?: ConsoleRoutesOptions["findTime"];
  /** The text of `--memory-limit`. */
  readonly memoryLimit: string;
  /** Writes to standard output. The address must not reach a log. */
  print(text: string): void;
}

/** Serves the console until SIGINT or SIGTERM. @returns the exit code. @throws ToolError */
export function serveConsole(settings: ConsoleSettings): Promise<number> {
  const flags = new FlagSet(PROCESS_FLAGS);
  flags.set("log-level", "warn");
  flags.set("log-format", "console");
  flags.set("memory-limit", settings.memoryLimit);
  return runUntilSignal(flags, (context) => start(context, settings));
}

async function start(context: ProgramContext, settings: ConsoleSettings): Promise<void> {
  const { platform, exchanges } = context;
  const { client, isReadOnly, snapshot } = settings;
  const { tls = {}, auth, token } = client;
  const listenAddress = checkedAddress(context, settings.listenAddress);
  const endpoints = [client.endpoints!]
    .flat()
    .map((text) => parseEndpoint(text, client.tls !== undefined));
  const cluster = new ClusterAccess(platform, {
    platform: client.platform ?? nodePlatform(),
    endpoints,
    tls,
    login: auth,
    examiner: settings.examiner,
    keepalive: client.keepalive as PoolOptions["keepalive"],
    connectTimeoutMs: client.connectTimeoutMs!,
    maxSendBytes: client.maxSendBytes ?? SEND_BYTES_MAX,
    maxReceiveBytes: client.maxReceiveBytes ?? RECEIVE_BYTES_MAX,
    trustsPeer: true,
  });
  context.onStop(() => cluster.close());
  const routes = new ConsoleRoutes({
    platform,
    exchanges,
    cluster,
    examiner: settings.examiner,
    connection: settings.connection,
    endpoints: endpoints.map(({ authority }) => authority),
    user: userOf(client),
    token,
    isReadOnly,
    findTime: settings.findTime,
    snapshot,
  });
  await new Promise((resolve) => {
    cluster.pool.whenReady(resolve);
    setTimeout(resolve, client.connectTimeoutMs);
  });
  await routes.logIn().catch((error: Error) => {
    throw new ToolError(Exit.badConnection, error.message);
  });
  const { path, handler } = behindSecretPath(routes.handle);
  const bound = await serveStreamingHttp(context, listenAddress, handler);
  context.onStop(() => cluster.proxy.endLongLivedCalls());
  if (snapshot === undefined) {
    void cluster.activity();
    const recording = setInterval(() => void cluster.activity(), ACTIVITY_INTERVAL_MS);
    context.onStop(() => clearInterval(recording));
  }
  const host = bound.replace(/^(0\.0\.0\.0|\[::\]):/, "127.0.0.1:");
  const rights = isReadOnly || snapshot ? "read what you can read" : "do what you can do";
  settings.print(
    `Paste this address into your browser:\n\n  http://${host}${path}${CONSOLE_PATH}\n\n` +
      `Keep it secret: with it, anyone can ${rights}. Press Ctrl-C to stop.\n`,
  );
  await context.serve();
}

/** A port without a host means loopback here, unlike in other programs. @throws ToolError */
function checkedAddress({ platform }: ProgramContext, given: string): string {
  const text = given.replace(/^:?(?=\d+$)/, "127.0.0.1:");
  const url = parseAddress(text);
  if (url.scheme !== "http") {
    throw new ToolError(Exit.badArgs, "--listen-addr must be host:port, such as 127.0.0.1:8080");
  }
  if (!isLoopback(url)) {
    platform.logger.log(
      "warn",
      "the console is not on loopback, and its traffic is not encrypted",
      {
        remedy: "Do this only in a container whose port is published on 127.0.0.1.",
      },
    );
  }
  return text;
}
