import { toByteString } from "../../base/go/go-text.ts";
import type { Io } from "./io.ts";

/**
 * Writes a log line to standard error, in the format of etcdctl. `fields` are normal texts, not
 * byte strings.
 */
export function log(
  io: Io,
  level: "info" | "warn" | "fatal",
  message: string,
  fields: Readonly<Record<string, string | number>> = {},
): void {
  const ts = new Date(io.wallMs()).toISOString();
  const line = { level, ts, logger: "skeinctl", msg: message, ...fields };
  io.err(toByteString(`${JSON.stringify(line)}\n`));
}
