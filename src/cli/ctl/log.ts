import { redactUrls } from "../../base/secrets.ts";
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
  const ts = new Date(io.wallMs()).toISOString();
  const line = { level, ts, logger: "skeinctl", msg: message, ...fields };
  const text =
    io.isReadByPerson === true ? plainLogLine(level, message, fields) : `${JSON.stringify(line)}\n`;
  io.err(toByteString(redactUrls(text)));
}
