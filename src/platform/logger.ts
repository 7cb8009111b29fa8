/** Severities, least first. */
export type LogLevel = "debug" | "info" | "warn" | "error";

/** The fields of a log line. A bigint is written as a decimal text. */
export type LogFields = Record<
  string,
  string | number | bigint | boolean | readonly string[] | undefined
>;

/** Structured logging: the message is a constant, what varies are the fields. */
export interface Logger {
  /** False when lines of `level` are dropped, so that callers need not compute their fields. */
  enabled(level: LogLevel): boolean;
  log(level: LogLevel, message: string, fields?: LogFields): void;
  /** A logger that adds `fields` to every line. */
  with(fields: LogFields): Logger;
}

/** What a client is told after `logRequestFault`. */
export const REQUEST_FAULT = "skein: internal error; the log of the server has the details";

/** Logs an unexpected exception that has failed one request, while the process serves on. */
export function logRequestFault(logger: Logger, error: unknown): void {
  const text = error instanceof Error ? (error.stack ?? error.message) : String(error);
  logger.log("error", "a bug of Skein failed a request", { error: text });
}
