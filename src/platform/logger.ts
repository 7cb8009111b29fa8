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

/** Logs an unexpected exception that has failed one request, while the process serves on. */
export function logRequestFault(logger: Logger, error: unknown): void {
  logger.log("error", "failed to handle a request", {
    error: error instanceof Error ? error.stack : String(error),
    remedy: "This is a bug in Skein. Please report it with this log entry.",
  });
}
