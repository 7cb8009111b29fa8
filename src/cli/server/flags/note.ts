import type { LogFields, LogLevel } from "../../../platform/logger.ts";

/** A log line that is deferred until the flags have configured the logger. */
export interface Note {
  readonly level: LogLevel;
  readonly message: string;
  readonly fields: LogFields;
}
