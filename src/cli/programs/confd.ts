// `skein confd`, with the command line of kelseyhightower/confd.

import { existsSync } from "node:fs";
import { joinHostPort } from "../../base/address.ts";
import { type ClientOptions, loadCertificates, TlsConfigError } from "../../client/index.ts";
import type { ServiceRecord } from "../../platform/resolver.ts";
import type { Backend } from "../../programs/confd/backend.ts";
import { Confd } from "../../programs/confd/confd.ts";
import {
  type HttpApi,
  HttpBackend,
  METAD_API,
  V2_API,
} from "../../programs/confd/http-backends.ts";
import { ConfigError, loadResources, type Resource } from "../../programs/confd/resource.ts";
import { V3Backend } from "../../programs/confd/v3-backend.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { type FlagSet, UsageError } from "../common/flags.ts";
import { writeOut } from "../common/output.ts";
import type { ProgramCommand } from "./command.ts";
import { completeFlags, CONFD_FLAGS, rewriteArgs } from "./confd-flags.ts";
import { clientOptions, connect, refusePlainEndpoints } from "./connect.ts";
import { serveMetrics } from "./listen.ts";
import { runUntilSignal, type ProgramContext } from "./run-program.ts";

const STDOUT = 1;
/** The longest delay that a timer takes. */
const INTERVAL_SECONDS_MAX = Math.floor(2 ** 31 / 1000);

/** `skein confd`. */
export const COMMAND: ProgramCommand = {
  name: "confd",
  summary: "Keep configuration files up to date from keys and templates.",
  flags: CONFD_FLAGS,
  argCount: 0,
  rewriteArgs,
  async run({ flags }) {
    const unknown = await completeFlags(flags).catch(toToolError);
    const main = (context: ProgramContext): Promise<number> => {
      const { logger } = context.platform;
      const file = flags.text("config-file");
      if (unknown.length > 0) logger.log("warn", "ignoring unknown settings", { file, unknown });
      if (flags.changed("config-file") && !existsSync(file)) {
        logger.log("warn", "the configuration file does not exist", { file });
      }
      return start(context, flags).catch(toToolError);
    };
    // etcdctl's endpoints and password are not meant for a metadata server.
    return runUntilSignal(flags, main, flags.text("backend") === "metad" ? {} : process.env);
  },
};

function toToolError(error: unknown): never {
  const isExpected = error instanceof ConfigError || error instanceof TlsConfigError;
  throw isExpected ? new ToolError(Exit.error, error.message) : error;
}

async function start(context: ProgramContext, flags: FlagSet): Promise<number> {
  const { logger, metrics } = context.platform;
  const dialect = flags.text("dialect") || (flags.text("backend") === "metad" ? "yunify" : "confd");
  if (dialect !== "confd" && dialect !== "yunify") {
    throw new UsageError("--dialect must be confd or yunify");
  }
  const seconds = Number(flags.number("interval"));
  const isPolling = !flags.flag("onetime") && !flags.flag("watch");
  if (isPolling && (seconds < 1 || seconds > INTERVAL_SECONDS_MAX)) {
    throw new UsageError(`--interval must be from 1 to ${INTERVAL_SECONDS_MAX} seconds`);
  }
  const confd = new Confd({
    backend: await openBackend(context, flags),
    dialect,
    logger,
    metrics,
    signal: context.signal,
    showDiff: flags.flag("noop") ? (diff) => writeOut(STDOUT, diff) : undefined,
    isSyncOnly: flags.flag("sync-only"),
    keepsStageFile: flags.flag("keep-stage-file"),
  });
  const load = (): Promise<Resource[]> =>
    loadResources(flags.text("confdir"), flags.text("prefix"), logger);
  const resources = await load();
  if (flags.flag("onetime")) return (await confd.once(resources)) ? Exit.ok : Exit.error;
  await serveMetrics(context, flags, () => confd.problem());
  logger.log("info", "keeping files up to date", { files: resources.map(({ dest }) => dest) });
  const work = isPolling ? confd.poll(resources, load, seconds * 1000) : confd.watch(resources);
  await Promise.all([work, context.serve()]);
  return Exit.ok;
}

async function openBackend(context: ProgramContext, flags: FlagSet): Promise<Backend> {
  const name = flags.text("backend");
  if (!["etcdv3", "etcd", "metad"].includes(name)) {
    throw new UsageError(`the backend "${name}" is not supported; use etcdv3, etcd or metad`);
  }
  const options = clientOptions(flags);
  const fallback = name === "metad" && !flags.changed("endpoints") ? ["127.0.0.1:80"] : undefined;
  const endpoints = (await fromDns(context, flags)) ?? fallback ?? flags.list("endpoints");
  if (name === "etcdv3") return new V3Backend(connect(context, { ...options, endpoints }));
  if (options.tls !== undefined) refusePlainEndpoints(endpoints);
  return httpBackend(name === "metad" ? METAD_API : V2_API, endpoints, options);
}

function httpBackend(api: HttpApi, endpoints: readonly string[], options: ClientOptions): Backend {
  const { tls, auth } = options;
  if (endpoints.length === 0) throw new UsageError("--node must not be empty");
  const nodes = endpoints.map((text) => {
    const url = URL.parse(text.includes("://") ? text : `${tls ? "https" : "http"}://${text}`);
    if (url?.protocol === "http:" || url?.protocol === "https:") return url;
    throw new UsageError(`--node ${text}: expected host:port, or an http or https URL`);
  });
  if (tls !== undefined) loadCertificates(tls);
  return new HttpBackend(api, nodes, {
    tls,
    ...(auth && "username" in auth && { auth: `${auth.username}:${auth.password}` }),
  });
}

/** Undefined if no flag asks for DNS. */
async function fromDns(
  { platform }: ProgramContext,
  flags: FlagSet,
): Promise<string[] | undefined> {
  const domain = flags.text("srv-domain");
  const name = flags.text("srv-record") || (domain && `_${flags.text("backend")}._tcp.${domain}`);
  if (name === "") return undefined;
  const records = await new Promise<readonly ServiceRecord[] | Error>((resolve) => {
    platform.resolver.lookupServices(name, resolve);
  });
  if (records instanceof Error) throw new ToolError(Exit.error, records.message);
  return records.map(({ host, port }) => `${flags.text("scheme")}://${joinHostPort(host, port)}`);
}
