import { availableParallelism } from "node:os";
import { isatty } from "node:tty";
import type { Worker } from "node:worker_threads";
import { startWorker } from "../../platform/node/assets.ts";
import { NodeClock } from "../../platform/node/clock.ts";
import type { IoThreads } from "../../platform/node/io/io-threads.ts";
import { fittingIoThreads } from "../../platform/node/io/thread-count.ts";
import { useHardwareCrcUnderLoad } from "../../platform/node/hardware-crc.ts";
import { exitProcess, notifyReady, programName } from "../../platform/node/host.ts";
import type { MemberConfig } from "../../replica/config.ts";
import { type Member, startMember } from "../../member/member.ts";
import { RemovedError, StartError } from "../../replica/start-error.ts";
import type { NodeLogger } from "../../platform/node/logger.ts";
import { createNodeLogger } from "../../platform/node/logger.ts";
import { LineSinks } from "../../platform/node/logger-sinks.ts";
import {
  type NodePlatform,
  type nodePlatform,
  systemMemoryBytes,
} from "../../platform/node/platform.ts";
import { addressSpaceLimitBytes } from "../../platform/node/process-metrics.ts";
import { warnOfSystem } from "../../platform/node/system.ts";
import { budgetBytesOf, MEMORY_LIMIT_ADVISED_BYTES } from "../../platform/sched/memory-budget.ts";
import { bannerText } from "./banner.ts";
import { monitorCpuQuota, quotaCores } from "./cpu-quota.ts";
import type { LogSettings } from "./flags/interpret.ts";
import type { Note } from "./flags/note.ts";
import { startCollections } from "./garbage-collection.ts";
import { exitWithSignal, restoreDefaultSignals, nextStopSignal } from "./signals.ts";
import { explainFault, explainStartFailure, type StartFailure } from "./start-failure.ts";
import { adviseIoThreads } from "./thread-advice.ts";
import { ownVersion } from "./versions.ts";
import { startFields } from "./start-line.ts";
import { isStartedByHand } from "./started-by-hand.ts";
import { hasEncryptionKey } from "../../storage/encryption/key-setting.ts";
import { openEncryption } from "./encryption.ts";
import { helpLine, isReadByPerson } from "../common/terminal-errors.ts";
import { redactUrls } from "../../base/secrets.ts";

/** A complete configuration of the program. */
export interface ServerSettings {
  readonly config: MemberConfig;
  readonly enableV2: boolean;
  /** See `StartTuning`. */
  readonly authRequiredBy: string | undefined;
  /** Null if the flag is not given. The member then has no threads, and may advise them. */
  readonly ioThreads: number | "auto" | null;
  readonly log: LogSettings;
  /** Log lines from reading the flags. */
  readonly notes: readonly Note[];
}

/** Exit code after a failure to start, and after an error that ends the member. */
const EXIT_FAILURE = 1;
/** Exit code after an internal error; the same as Go's after a panic. */
const EXIT_CRASH = 2;

/**
 * V8 aborts the process if a new thread, such as that of a login, finds no address space. That was
 * seen at 3 GB. etcd maps 10 GiB for its database, so it starts under no limit that we refuse.
 */
const ADDRESS_SPACE_GIB_MIN = 8;

const IS_NPM_START = process.env["npm_lifecycle_event"] === "start";

/** True if a person reads the output. The server then prints its banner, and text on a terminal. */
function isForPeople(): boolean {
  if (IS_NPM_START) return true;
  return isStartedByHand({
    name: programName("skein"),
    args: process.argv.slice(2),
    env: process.env,
    isTerminal: isatty(2),
  });
}

/** Repeats for a person why the process ends, because the log may be JSON or go to a file. */
function printLastLines({ message, remedy }: StartFailure): void {
  if (!isReadByPerson("skein")) return;
  process.stderr.write(
    redactUrls(`\nskein: ${message}\n${remedy ? `${remedy}\n` : helpLine("skein")}`),
  );
}

/**
 * Makes the program's logger. If its outputs cannot be opened, that is logged to standard error,
 * and the process ends.
 */
export async function openLog(log: LogSettings): Promise<NodeLogger> {
  const isTerminal = log.format === "auto" && isForPeople() && process.stderr.isTTY;
  const format = isTerminal || log.format === "console" ? "console" : "json";
  const level = isTerminal && log.isDefault === true ? "warn" : log.level;
  try {
    return createNodeLogger({ ...log, level, format });
  } catch (error) {
    const logger = createNodeLogger({ outputs: ["stderr"], level: "info", format });
    logger.fatal("cannot open the log", { error: String(error) });
    await logger.close();
    const message = `cannot open the log: ${explainStartFailure(error).message}`;
    printLastLines({ message, remedy: "Name another file, or stderr, with --log-outputs." });
    exitProcess(EXIT_FAILURE);
  }
}

/**
 * Runs one member until a signal or a fatal error, then exits the process. A signal triggers a
 * graceful shutdown. `newPlatform` creates the member's platform.
 */
export async function runServer(
  { config, enableV2, authRequiredBy, ioThreads, log, notes }: ServerSettings,
  newPlatform: typeof nodePlatform,
): Promise<void> {
  const logger = await openLog(log);
  // A closed pipe or terminal must not stop the server.
  for (const stream of [process.stdout, process.stderr]) stream.on("error", () => {});
  process.on("uncaughtException", (error) => crash(error, config, logger));
  for (const note of notes) logger.log(note.level, note.message, note.fields);
  logger.log("info", "starting an etcd server", startFields(config));
  warnOfSystem(logger);
  await refuseSmallAddressSpace(config, logger);
  const signal = nextStopSignal();
  const limitBytes = config.memoryLimitBytes || systemMemoryBytes();
  const io = await startIoThreads(ioThreads ?? 0, limitBytes, logger);
  const platform = newPlatform(logger, undefined, io, io && startCopier);
  // This comes first, because the start of a large database is such a load.
  useHardwareCrcUnderLoad(platform.clock);
  logMemoryBudget(logger, limitBytes, io?.reservedBytes ?? 0);
  const v2 = enableV2 ? await import("./member-with-v2.ts") : undefined;
  const start = v2?.startMemberWithV2 ?? startMember;
  const starting = startWithKeys((own) => start(config, own, { authRequiredBy }), config, platform);
  const started = starting.catch((error: unknown) => failToStart(error, config, logger, io));
  const member = await Promise.race([signal, started]);
  if (typeof member === "string") {
    // Startup may wait indefinitely for a quorum. Exiting now is safe: the files are always
    // crash-consistent.
    logger.log("info", "received signal before it served", { signal: signalText(member) });
    await logger.close();
    exitWithSignal(member);
    return;
  }
  // Containers merge stdout and stderr, where a banner would break a JSON log.
  if ((isForPeople() || log.format === "console") && !log.outputs.includes("stdout")) {
    const fromNpm = IS_NPM_START;
    const { clientUrls } = member;
    const banner = bannerText({ version: ownVersion(), config, clientUrls, fromNpm });
    // Unlike `process.stdout`, this does not wait for a full pipe.
    new LineSinks(["stdout"], null, null).write(banner);
  }
  notifyReady(logger);
  startCollections(platform.clock, {
    limitBytes,
    electionTimeoutMs: config.electionTimeoutMs,
    callBytes: () => member.callBytes(),
    quotaCores,
  });
  monitorCpuQuota(logger);
  if (ioThreads === null) adviseIoThreads(platform, limitBytes, !hasEncryptionKey(config));
  const end = await Promise.race([signal, member.closed]);
  if (typeof end !== "string") {
    restoreDefaultSignals();
    const { message, remedy } = explainStartFailure(end ?? "closed", config);
    const fields = { error: message, remedy: remedy || undefined };
    if (end instanceof RemovedError) logger.log("warn", "the member stopped", fields);
    else logger.fatal("the member stopped", fields);
    await io?.flush();
    await logger.close();
    printLastLines({ message, remedy });
    exitProcess(exitCodeAfter(end));
  }
  logger.log("info", "received signal; shutting down", { signal: signalText(end) });
  await member.close();
  await io?.flush();
  logger.log("info", "closed etcd server", { name: config.name, "data-dir": config.dataDir });
  platform.close();
  await logger.close();
  exitWithSignal(end);
}

/** Ends the process after an exception that nothing has caught. */
function crash(error: Error, config: MemberConfig, logger: NodeLogger): never {
  restoreDefaultSignals();
  const fault = explainFault(error, config);
  if (fault === null) {
    logger.fatal("a bug of Skein stops the process", { error: error.stack ?? error.message });
  } else logger.fatal("the member stopped", { error: fault.message, remedy: fault.remedy });
  logger.flush();
  printLastLines(
    fault ?? {
      message: error.message,
      remedy: "Restart the member, and report this bug with its log.",
    },
  );
  exitProcess(fault === null ? EXIT_CRASH : EXIT_FAILURE);
}

async function refuseSmallAddressSpace(config: MemberConfig, logger: NodeLogger): Promise<void> {
  if (addressSpaceLimitBytes() >= ADDRESS_SPACE_GIB_MIN * 2 ** 30) return;
  const message = `the address space is limited to less than ${ADDRESS_SPACE_GIB_MIN} GiB`;
  const remedy = "Lift ulimit -v or LimitAS. To limit memory, use a cgroup, or --memory-limit.";
  await failToStart(new StartError(message, remedy), config, logger);
}

function startCopier(): Worker {
  return startWorker("src/cli/server/copier-worker.ts", { name: "copier" });
}

/** Starts the I/O threads, unless their number is 0. The failure of one ends the process. */
async function startIoThreads(
  setting: number | "auto",
  limitBytes: number,
  logger: NodeLogger,
): Promise<IoThreads | undefined> {
  // libuv takes the CPU affinity and the cgroup's quota into account.
  const cores = availableParallelism();
  const count = setting === "auto" ? fittingIoThreads(cores, limitBytes) : setting;
  if (count === 0) return undefined;
  logger.log("info", "starting I/O threads", { "io-threads": count, "usable-cores": cores });
  const onFailure = (error: Error): never => {
    restoreDefaultSignals();
    const remedy = "Restart the member. If this happens again, set --io-threads=0 and report it.";
    logger.fatal("the member stopped", { error: error.message, remedy });
    logger.flush();
    printLastLines({ message: error.message, remedy });
    exitProcess(EXIT_CRASH);
  };
  const { IoThreads } = await import("../../platform/node/io/io-threads.ts");
  try {
    return new IoThreads({ count, clock: new NodeClock(), logger, onFailure });
  } catch (error) {
    return onFailure(new Error(`cannot start an I/O thread: ${String(error)}`));
  }
}

/** Starts the member on an encrypting disk if a key is configured. SIGHUP then reloads the keys. */
async function startWithKeys(
  start: (platform: NodePlatform) => Promise<Member>,
  config: MemberConfig,
  platform: NodePlatform,
): Promise<Member> {
  const encryption = await openEncryption(config, platform);
  if (encryption === null) return start(platform);
  // `reload` logs its failures.
  process.on("SIGHUP", () => void encryption.reload().catch(() => {}));
  const member = await start({ ...platform, disk: encryption.disk });
  encryption.started(member.closed);
  return member;
}

/** Logs the size of the memory budget. Warns if the limit is too low. */
function logMemoryBudget(logger: NodeLogger, limitBytes: number, reservedBytes: number): void {
  const advisedBytes = MEMORY_LIMIT_ADVISED_BYTES + reservedBytes;
  const budgetBytes = budgetBytesOf(limitBytes - reservedBytes);
  const fields = { "memory-limit-bytes": limitBytes, "budget-bytes": budgetBytes };
  logger.log("info", "sized the memory budget", fields);
  if (limitBytes < advisedBytes) {
    const remedy = `Allow the member at least ${advisedBytes / 2 ** 20} MiB.`;
    logger.log("warn", "the process may exceed its memory limit under load", { remedy });
  }
}

/** Go's name of a signal, as etcd logs it. */
function signalText(signal: "SIGINT" | "SIGTERM"): string {
  return signal === "SIGINT" ? "interrupt" : "terminated";
}

async function failToStart(
  error: unknown,
  config: MemberConfig,
  logger: NodeLogger,
  io?: IoThreads,
): Promise<never> {
  restoreDefaultSignals();
  const { message, remedy } = explainStartFailure(error, config);
  logger.fatal("cannot start", { error: message, remedy: remedy === "" ? undefined : remedy });
  await io?.flush();
  await logger.close();
  if (isReadByPerson("skein")) printLastLines({ message, remedy });
  else if (process.stderr.isTTY) process.stderr.write(`\nskein: ${message}\n${remedy}\n`);
  exitProcess(exitCodeAfter(error));
}

/** A removed member exits with 0, so that a supervisor does not restart it. */
function exitCodeAfter(error: unknown): number {
  return error instanceof RemovedError ? 0 : EXIT_FAILURE;
}
