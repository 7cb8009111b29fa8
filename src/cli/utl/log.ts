import type { World } from "../../offline/world.ts";

/**
 * Writes a log line to standard error, in the format of etcdutl: time, level, name, message, and
 * the fields as JSON, separated by tabs. Ids must be given as text.
 */
export function logInfo(
  world: World,
  message: string,
  fields: Readonly<Record<string, string | number | readonly string[]>>,
): void {
  const time = new Date(world.clock.wallMs()).toISOString().replace(/\.\d+Z$/, "Z");
  world.err(`${[time, "info", "skeinutl", message, JSON.stringify(fields)].join("\t")}\n`);
}
