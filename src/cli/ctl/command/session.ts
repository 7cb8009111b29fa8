import { emptyText } from "../../common/empty-arguments.ts";
import { Client, CODE_NAMES, EtcdError, GrpcCode } from "../../../client/index.ts";
import type { ClientOptions, RetryNotice } from "../../../client/index.ts";
import { certificates, identity } from "../access.ts";
import { discoveredEndpoints } from "../discovery.ts";
import { fromByteString, toByteString, trimSpaceBytes } from "../../../base/text.ts";
import { ToolError, Exit } from "../../../base/terminal/exit.ts";
import { logOutages } from "../../common/outage.ts";
import type { SnapshotFile } from "../../../offline/snapshot-reader.ts";
import { isRedirect, withoutRedirect } from "../../../client/errors.ts";
import {
  areAllPlain,
  parseEndpoint,
  unusedTlsProblem,
} from "../../../client/transport/endpoint.ts";
import { passwordText } from "../../common/credentials.ts";
import type { Invocation, Io } from "../io.ts";
import { log } from "../log.ts";
import { FieldsPrinter } from "../print/fields.ts";
import { JsonPrinter } from "../print/json.ts";
import type { Printer, PrintOptions } from "../print/printer.ts";
import { ProtobufPrinter } from "../print/protobuf.ts";
import { SimplePrinter } from "../print/simple.ts";
import { TablePrinter } from "../print/table.ts";
import { applyEnvironment, dumpSettings } from "./environment.ts";

/** Minimum interval of keepalive pings, as in gRPC, in ms. */
const KEEPALIVE_MIN_MS = 10_000;
/** For etcdctl, `--dial-timeout=0` means no limit. A day is as good, and a timer can hold it. */
const UNLIMITED_DIAL_MS = 24 * 60 * 60 * 1000;

/** The connection settings and printer of one command. */
export interface Session {
  readonly printer: Printer;
  /** The endpoints to use, as they were given. */
  readonly endpoints: readonly string[];
  /** Time limit for short commands, ms. */
  readonly timeoutMs: number;
  /** The options of `client`, for a command that makes its own connections. */
  readonly clientOptions: ClientOptions;
  /** The file of `--snapshot`, which the clients read instead of a cluster. */
  readonly file?: SnapshotFile | undefined;
  /**
   * Returns a logged-in client for `endpoints` (default: all). The session closes it.
   * With `logsInNow: false`, it logs in at its first call instead, and the caller shows outages.
   * @throws ToolError (exit code 2) if the login fails.
   */
  client(endpoints?: readonly string[], options?: { logsInNow: boolean }): Promise<Client>;
}

/** True if the server does not know the method. Skein's own refusals have the same code. */
export function isUnknownMethod({ grpcCode, message }: EtcdError): boolean {
  return grpcCode === GrpcCode.unimplemented && !message.startsWith("skein: ");
}

const NO_ANSWER_REMEDY =
  "The cluster may have no quorum: run skeinctl endpoint status. If it is only slow, raise " +
  "--command-timeout.";

/** The text of a client's error as etcdctl prints it. */
export function errorText(error: unknown): string {
  if (!(error instanceof EtcdError)) return toByteString(String(error));
  if (error.isEtcd) return toByteString(error.message);
  if (["context deadline exceeded", "context canceled"].includes(error.grpcMessage)) {
    return error.grpcMessage;
  }
  const name = CODE_NAMES[error.grpcCode] ?? `Code(${error.grpcCode})`;
  return toByteString(`rpc error: code = ${name} desc = ${error.message}`);
}

/** Runs `body`, and turns an EtcdError into a ToolError with etcdctl's text and exit code 1. */
export async function withErrorTexts<T>(body: () => Promise<T>): Promise<T> {
  try {
    return await body();
  } catch (error) {
    throw error instanceof EtcdError
      ? new ToolError(Exit.error, errorText(error), { cause: error })
      : error;
  }
}

/** Call it when a command has failed: etcdctl's error text is only "context deadline exceeded". */
export function logConnectionErrors(client: Client, io: Io): void {
  const error = client.connectionErrors();
  if (error === "") return;
  if (io.onCause === undefined) log(io, "warn", "cannot connect", { error });
  else io.onCause(`Cannot connect to ${error}`);
}

/**
 * Explains a time-out at a member that accepted the connection. `lastFailure` is the error of the
 * last attempt that was repeated, such as a redirect by a member without a quorum.
 * It warns of a write only if `error`, or its cause, says that the write may have been applied.
 */
export function logNoAnswer(error: unknown, lastFailure: string | null, io: Io): void {
  if (!String(error).includes("context deadline exceeded")) return;
  const failure = error instanceof ToolError ? error.cause : error;
  const isInDoubt = failure instanceof EtcdError && failure.mayHaveApplied;
  const doubt = isInDoubt ? " The write may still take effect." : "";
  if (io.onCause === undefined) {
    const cause = lastFailure === null ? {} : { cause: withoutRedirect(lastFailure) };
    const remedy = NO_ANSWER_REMEDY + doubt;
    return log(io, "warn", "no answer came in time", { ...cause, remedy });
  }
  io.onCause(`No answer came in time.${doubt}`);
  if (lastFailure === null) return;
  const outcome = isRedirect(lastFailure) ? "was refused" : "failed";
  io.onCause(`An earlier attempt ${outcome}: ${withoutRedirect(lastFailure)}`);
}

function keepaliveOf(flags: Invocation["flags"]) {
  return {
    timeMs: Math.max(flags.durationMs("keepalive-time"), KEEPALIVE_MIN_MS),
    timeoutMs: flags.durationMs("keepalive-timeout"),
    withoutStream: false,
  };
}

function messageLimitsOf(flags: Invocation["flags"], defaultReceiveBytes = 0) {
  const maxSendBytes = Number(flags.number("max-request-bytes"));
  const maxReceiveBytes = Number(flags.number("max-recv-bytes")) || defaultReceiveBytes;
  return {
    ...(maxSendBytes > 0 ? { maxSendBytes } : {}),
    ...(maxReceiveBytes > 0 ? { maxReceiveBytes } : {}),
  };
}

/** A script gets a line for each attempt, as from etcdctl. A person gets each reason only once. */
function warnOfRetry(io: Io, notice: RetryNotice, lastFailure: string | null): void {
  const { method, attempt, error } = notice;
  if (io.isReadByPerson === true && error.message === lastFailure) return;
  const reason = withoutRedirect(error.message);
  log(io, "warn", "attempt failed, trying again", { method, attempt, error: reason });
}

/** The cluster's endpoints, and the options with which a client gets access to it. */
async function clusterOf({ flags, io }: Invocation) {
  const discovered = await discoveredEndpoints(flags, io);
  const endpoints =
    discovered.length > 0 ? discovered : flags.list("endpoints").map(trimSpaceBytes);
  if (endpoints.length === 0) throw new ToolError(Exit.badConnection, emptyText("--endpoints"));
  const tls = certificates(flags);
  const problem = unusedTlsProblem(endpoints, tls);
  if (problem !== null) throw new ToolError(Exit.badArgs, problem);
  const token = flags.text("auth-jwt-token");
  const login = token === "" ? await identity(flags, io) : { token: passwordText(token) };
  const access: ClientOptions = { ...login, ...(tls && { tls }), keepalive: keepaliveOf(flags) };
  return { endpoints, access };
}

/** True if a user who has named only TLS endpoints would log in at `urls` without TLS. */
export function exposesLogin(urls: readonly string[], given: ClientOptions): boolean {
  const hasTls = (text: string): boolean => parseEndpoint(text, given.tls !== undefined).tls;
  const hasLogin = (given.auth ?? given.token) !== undefined;
  return hasLogin && areAllPlain(urls) && [given.endpoints!].flat().every(hasTls);
}

/** The options for some of the user's endpoints, or for members' URLs. @throws ToolError */
function optionsFor(wanted: readonly string[], given: ClientOptions): ClientOptions {
  if (exposesLogin(wanted, given)) {
    const problem = `${wanted.join()} would get the login without TLS`;
    throw new ToolError(Exit.badConnection, `${problem}. To allow that, add it to --endpoints`);
  }
  const { tls: _tls, ...plain } = given;
  return { ...(areAllPlain(wanted) ? plain : given), endpoints: wanted.map(fromByteString) };
}

interface SessionOptions {
  readonly valueOnly?: boolean;
  readonly maxReceiveBytes?: number;
  /** A format of `--write-out` that the command prints without the session's printer. */
  readonly ownFormat?: string;
}

/**
 * Runs `body` with a session made from the global flags and the environment; closes its clients
 * afterwards. With `--snapshot`, the clients read that file, and the connection flags are ignored.
 * @throws ToolError for mistakes of the user.
 */
export async function withSession(
  invocation: Invocation,
  body: (session: Session) => Promise<number>,
  options: SessionOptions = {},
): Promise<number> {
  const { flags, io } = invocation;
  applyEnvironment(flags, io);
  if (flags.flag("debug")) dumpSettings(flags, io);
  using served = flags.changed("snapshot")
    ? await (await import("../snapshot/serve.ts")).serveSnapshot(invocation)
    : null;
  const { endpoints, access } =
    served === null
      ? await clusterOf(invocation)
      : { endpoints: ["snapshot"], access: served.clientOptions };
  const file = served?.file;
  const valueOnly = options.valueOnly ?? false;
  const format = flags.text("write-out") === options.ownFormat ? "simple" : flags.text("write-out");
  const printer = newPrinter(format, io, { hex: flags.flag("hex"), valueOnly });
  const dialMs = flags.durationMs("dial-timeout");
  const clientOptions = {
    ...(io.clientPlatform && { platform: io.clientPlatform }),
    ...access,
    endpoints: endpoints.map(fromByteString),
    ...messageLimitsOf(flags, options.maxReceiveBytes),
    // As in etcdctl, a command without a time limit waits for the cluster.
    timeoutMs: Infinity,
    connectTimeoutMs: dialMs > 0 ? dialMs : UNLIMITED_DIAL_MS,
  };
  const opened: Client[] = [];
  let hasConnected = false;
  let lastFailure: string | null = null;
  const onRetry = (notice: RetryNotice): void => {
    warnOfRetry(io, notice, lastFailure);
    lastFailure = notice.error.message;
  };
  const stops: (() => void)[] = [];
  const client: Session["client"] = async (wanted = endpoints, how = { logsInNow: true }) => {
    const made = new Client({ ...optionsFor(wanted, clientOptions), onRetry });
    opened.push(made);
    made.on("connected", () => (hasConnected = true));
    if (how.logsInNow)
      stops.push(logOutages(made, (...line) => log(io, ...line), io.clientPlatform));
    try {
      if (how.logsInNow) await made.login();
    } catch (error) {
      throw new ToolError(Exit.badConnection, errorText(error));
    }
    return made;
  };
  const timeoutMs = flags.durationMs("command-timeout");
  let exitCode: number = Exit.error;
  try {
    exitCode = await body({ printer, endpoints, timeoutMs, clientOptions, client, file });
    return exitCode;
  } catch (error) {
    if (hasConnected) logNoAnswer(error, lastFailure, io);
    throw error;
  } finally {
    for (const stop of stops) stop();
    for (const each of opened) {
      if (exitCode !== Exit.ok) logConnectionErrors(each, io);
      each.close();
    }
  }
}

/**
 * The printer for a format of `--write-out`. @throws ToolError (exit code 4) for an unknown one.
 */
function newPrinter(format: string, io: Io, options: PrintOptions): Printer {
  switch (format) {
    case "simple":
      return new SimplePrinter(io, options);
    case "fields":
      return new FieldsPrinter(io, options);
    case "json":
      return new JsonPrinter(io, options);
    case "protobuf":
      return new ProtobufPrinter(io);
    case "table":
      return new TablePrinter(io);
    default:
      throw new ToolError(Exit.badFeature, "unsupported output format");
  }
}
