import { toByteString } from "../../base/text.ts";
import type { Io } from "./io.ts";
import { plainLogLine } from "../common/terminal-errors.ts";

/**
 * Writes a log line to standard error, in the format of etcdctl, or as plain text for a person.
 * `fields` are normal texts, not byte strings.
 */
export function log(
  io: Io,
  level: "info" | "warn" | "fatal",
  message: string,
  fields: Readonly<Record<string, string | number>> = {},
): void {
  if (io.isReadByPerson === true) return io.err(toByteString(plainLogLine(level, message, fields)));
  const ts = new Date(io.wallMs()).toISOString();
  const line = { level, ts, logger: "skeinctl", msg: message, ...fields };
  io.err(toByteString(`${JSON.stringify(line)}\n`));
}
