import { Client, CODE_NAMES, EtcdError } from "../../../client/index.ts";
import type { RetryNotice } from "../../../client/index.ts";
import { certificates, identity } from "../access.ts";
import type { Invocation } from "../command-tree.ts";
import { discoveredEndpoints } from "../discovery.ts";
import { fromByteString, toByteString } from "../../go/go-text.ts";
import { ToolError, Exit } from "../../common/exit.ts";
import type { Io } from "../io.ts";
import { log } from "../log.ts";
import { newPrinter } from "../print/new-printer.ts";
import type { Printer } from "../print/printer.ts";
import { applyEnvironment, dumpSettings } from "./environment.ts";

/** Least time between keepalive pings, as in gRPC, ms. */
const KEEPALIVE_MIN_MS = 10_000;

/** What commands use that talk to the cluster. */
export interface Session {
  readonly printer: Printer;
  /** The endpoints to use, as they were given. */
  readonly endpoints: readonly string[];
  /** Time limit for short commands, ms. */
  readonly timeoutMs: number;
  /**
   * A client for these endpoints, by default for all; it is logged in, and the session closes it.
   * @throws ToolError (exit code 2) when the login is refused.
   */
  client(endpoints?: readonly string[]): Promise<Client>;
}

/** The text of a client's error as etcdctl prints it. */
export function errorText(error: unknown): string {
  if (!(error instanceof EtcdError)) return toByteString(String(error));
  if (error.isEtcd) return toByteString(error.message);
  if (["context deadline exceeded", "context canceled"].includes(error.message)) {
    return error.message;
  }
  const name = CODE_NAMES[error.grpcCode] ?? `Code(${error.grpcCode})`;
  return toByteString(`rpc error: code = ${name} desc = ${error.message}`);
}

function warnOfRetry(io: Io, notice: RetryNotice): void {
  const { method, attempt, error } = notice;
  log(io, "warn", "attempt failed, trying again", { method, attempt, error: error.message });
}

/**
 * Runs `body` with a session made from the global flags and the environment; closes its clients
 * afterwards. @throws ToolError for mistakes of the user.
 */
export async function withSession(
  invocation: Invocation,
  body: (session: Session) => Promise<number>,
  options: { readonly valueOnly?: boolean } = {},
): Promise<number> {
  const { flags, io } = invocation;
  applyEnvironment(flags, io);
  if (flags.flag("debug")) dumpSettings(flags, io);
  const discovered = await discoveredEndpoints(flags, io);
  const endpoints =
    discovered.length > 0 ? discovered : flags.list("endpoints").map((each) => each.trim());
  const tls = certificates(flags, io);
  const token = flags.text("auth-jwt-token");
  const who = token === "" ? await identity(flags, io) : { token: fromByteString(token) };
  const valueOnly = options.valueOnly ?? false;
  const printer = newPrinter(flags.text("write-out"), io, { hex: flags.flag("hex"), valueOnly });
  const maxSendBytes = Number(flags.number("max-request-bytes"));
  const maxReceiveBytes = Number(flags.number("max-recv-bytes"));
  const opened: Client[] = [];
  const client = async (wanted: readonly string[] = endpoints): Promise<Client> => {
    const made = new Client({
      ...who,
      endpoints: wanted.map(fromByteString),
      ...(tls === undefined ? {} : { tls }),
      ...(maxSendBytes > 0 ? { maxSendBytes } : {}),
      ...(maxReceiveBytes > 0 ? { maxReceiveBytes } : {}),
      connectTimeoutMs: flags.durationMs("dial-timeout"),
      keepalive: {
        timeMs: Math.max(flags.durationMs("keepalive-time"), KEEPALIVE_MIN_MS),
        timeoutMs: flags.durationMs("keepalive-timeout"),
        withoutStream: false,
      },
      onRetry: (notice) => warnOfRetry(io, notice),
    });
    opened.push(made);
    try {
      await made.login();
    } catch (error) {
      throw new ToolError(Exit.badConnection, errorText(error));
    }
    return made;
  };
  const timeoutMs = flags.durationMs("command-timeout");
  try {
    return await body({ printer, endpoints, timeoutMs, client });
  } finally {
    for (const each of opened) each.close();
  }
}
