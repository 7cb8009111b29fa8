// The life cycle of a tool: logger, platform, signals and graceful shutdown.

import { endBySignal, exitProcess, notifyReady } from "../../platform/node/host.ts";
import { createNodeLogger, type NodeLogger } from "../../platform/node/logger.ts";
import { nodePlatform } from "../../platform/node/platform.ts";
import { type ProcessPlatform, withResources } from "../../platform/sched/resources.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { type FlagSet, type FlagSpec, UsageError } from "../common/flags.ts";
import { exitWithSignal, nextStopSignal } from "../server/signals.ts";
import { applyVariables } from "./client-flags.ts";
import { flag } from "./command.ts";
import type { PagePolicy } from "../../edge/http/origin.ts";
import { parseSize } from "../common/size.ts";
import { quotaCores } from "../server/cpu-quota.ts";
import { startCollections } from "../server/garbage-collection.ts";
import { Exchanges } from "../../edge/http/exchange.ts";
import type { Http1Connection } from "../../edge/http/http1-connection.ts";

/** After a signal, the process ends within this time: less than Kubernetes' default of 30 s. */
const STOP_TIMEOUT_MS = 20_000;
/** Exit code after a bug, as for the server. */
const EXIT_CRASH = 2;
/** Timers start the checks of garbage collection, and a busy tool may have no other timer. */
const TICK_MS = 250;
const LOG_LEVELS = ["debug", "info", "warn", "error"];

/** The flags that `runUntilSignal` reads. */
export const PROCESS_FLAGS: readonly FlagSpec[] = [
  flag("log-level", "string", "info", "least severe level to log: debug, info, warn or error"),
  flag("log-format", "string", "json", "format of the log on standard error: json or console"),
  flag(
    "memory-limit",
    "string",
    "0",
    "memory to stay within, as 512MiB; 0: what the system allows",
  ),
];

/** What a running tool gets from its process. */
export interface ProgramContext {
  /** Logger, metrics, clock, network, scheduler and memory budget. */
  readonly platform: ProcessPlatform;
  /** The web pages that may use the listeners: `--cors` and `--host-whitelist`, if it has them. */
  readonly pages: PagePolicy;
  /** Runs the HTTP requests of all listeners. */
  readonly exchanges: Exchanges;
  /** The HTTP/1.1 connections of all listeners; see `openHttpServer`. */
  readonly httpConnections: Set<Http1Connection>;
  /** Aborted by SIGINT or SIGTERM, and when the tool's function has ended. */
  readonly signal: AbortSignal;
  /** Registers a step of the shutdown. Steps run one at a time, the last registered first. */
  onStop(step: () => void | Promise<void>): void;
  /** Tells the supervisor when the tool is `ready`. Resolves when `signal` is aborted. */
  serve(ready?: Promise<void>): Promise<void>;
}

/**
 * Runs `main`, then the shutdown steps. A server sets itself up and ends with `await serve()`; a
 * job does its work and may return an exit code. After a signal, `main` should return soon, and the
 * process then ends by that signal, unless the `main` of a server throws a ToolError or hangs.
 * etcdctl's variables in `env` complete the connection flags.
 * @returns the exit code. @throws ToolError, UsageError from `main`; other errors are bugs.
 */
export async function runUntilSignal(
  flags: FlagSet,
  main: (context: ProgramContext) => Promise<number | void>,
  env = process.env,
): Promise<number> {
  const variables = applyVariables(flags, env);
  const logger = openLog(flags);
  if (variables.length > 0) logger.log("info", "using environment variables", { variables });
  const crash = (error: unknown): never => {
    const text = error instanceof Error ? (error.stack ?? error.message) : String(error);
    logger.fatal("a bug of Skein stops the process", { error: text });
    logger.flush();
    exitProcess(EXIT_CRASH);
  };
  process.on("uncaughtException", crash);
  const stopping = new AbortController();
  const stopped = new Promise((resolve) => stopping.signal.addEventListener("abort", resolve));
  let hasServed = false;
  let hasReturned = false;
  let end: (() => void) | undefined;
  void nextStopSignal().then((signal) => {
    logger.log("info", "received signal; shutting down", { signal });
    // An interrupted job must not exit with 0, as a server does that is process 1.
    end = () => (hasServed ? exitWithSignal(signal) : endBySignal(signal));
    setTimeout(() => (hasServed && !hasReturned ? giveUp(logger) : end?.()), STOP_TIMEOUT_MS);
    stopping.abort();
  });
  const platform = openPlatform(flags, logger);
  // This timer also keeps the event loop alive.
  const tick = (): void => void (timer = platform.clock.startTimer(TICK_MS, tick));
  let timer = platform.clock.startTimer(TICK_MS, tick);
  const list = (name: string) => (hasFlag(flags, name) ? flags.list(name) : []);
  const steps: (() => void | Promise<void>)[] = [];
  try {
    const code = await main({
      platform,
      exchanges: new Exchanges(platform),
      httpConnections: new Set(),
      pages: { origins: list("cors"), hosts: list("host-whitelist") },
      signal: stopping.signal,
      onStop: (step) => void steps.unshift(step),
      serve: async (ready = Promise.resolve()) => {
        hasServed = true;
        void ready.then(() => notifyReady(logger));
        await stopped;
      },
    });
    hasReturned = true;
    return code ?? Exit.ok;
  } catch (error) {
    // An operation that the signal interrupted is not a failure, but a failed shutdown is one.
    if (hasServed && error instanceof ToolError) end = undefined;
    else if (stopping.signal.aborted) return Exit.ok;
    if (error instanceof ToolError || error instanceof UsageError) throw error;
    return crash(error);
  } finally {
    stopping.abort();
    for (const step of steps) await step();
    platform.clock.cancelTimer(timer);
    await logger.close();
    end?.();
  }
}

function giveUp(logger: NodeLogger): never {
  logger.fatal("the shutdown has timed out, and the last work is unfinished", {});
  logger.flush();
  exitProcess(Exit.error);
}

function hasFlag(flags: FlagSet, name: string): boolean {
  return flags.specs.some((spec) => spec.name === name);
}

/** A platform within `--memory-limit`. */
function openPlatform(flags: FlagSet, logger: NodeLogger): ProcessPlatform {
  const limit = parseSize(flags.text("memory-limit"));
  if ("error" in limit) throw new UsageError(`--memory-limit: ${limit.error}`);
  const node = nodePlatform(logger);
  const platform = withResources(node, limit.value);
  startCollections(node.clock, {
    limitBytes: platform.memory.limitBytes,
    callBytes: () => platform.memory.usedBytes,
    quotaCores,
  });
  return platform;
}

function openLog(flags: FlagSet): NodeLogger {
  const given = flags.text("log-level");
  const level = hasFlag(flags, "debug") && flags.flag("debug") ? "debug" : given;
  const format = flags.text("log-format");
  if (!LOG_LEVELS.includes(level)) {
    throw new UsageError(`--log-level must be one of ${LOG_LEVELS.join(", ")}`);
  }
  if (format !== "json" && format !== "console") {
    throw new UsageError("--log-format must be json or console");
  }
  return createNodeLogger({ outputs: ["stderr"], level, format });
}
