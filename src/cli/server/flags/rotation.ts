// The rotation settings of the server log and the audit log.

import type { LogRotation } from "../../../platform/log-file.ts";
import type { Parsed } from "../../../base/go/go-number.ts";
import type { Settings } from "./settings.ts";

const MIB = 1024 * 1024;
const DAY_MS = 86_400_000;
/** What etcd uses if `maxsize` is 0 or missing. */
const DEFAULT_SIZE_MIB = 100;

/** The rotation of the server log; null if it is off. Errors begin as etcd's do. */
export function logRotation(settings: Settings): Parsed<LogRotation | null> {
  if (!settings.bool("enable-log-rotation")) return { value: null };
  const outputs = settings.list("log-outputs");
  const files = outputs.filter((each) => !["default", "stderr", "stdout"].includes(each));
  if (files.length > 1 || (files.length === 0 && outputs.length === 1)) {
    return {
      error: "--log-outputs requires a single file path when --log-rotate-config-json is defined",
    };
  }
  let json: unknown;
  try {
    json = JSON.parse(settings.text("log-rotation-config-json"));
  } catch (error) {
    return { error: `improperly formatted log rotation config: ${(error as Error).message}` };
  }
  return readRotation(json ?? {});
}

function readRotation(json: {}): Parsed<LogRotation> {
  const invalid = (cause: string) => ({ error: `invalid log rotation config: ${cause}` });
  if (typeof json !== "object" || Array.isArray(json)) return invalid("it must be a JSON object");
  const config = { maxsize: 0, maxage: 0, maxbackups: 0, localtime: false, compress: false };
  for (const [key, value] of Object.entries(json)) {
    // Go ignores the case of keys, unknown keys and nulls.
    const name = key.toLowerCase() as keyof typeof config;
    if (!Object.hasOwn(config, name) || value === null) continue;
    if (typeof config[name] === "boolean") {
      if (typeof value !== "boolean") return invalid(`${key} must be true or false`);
    } else if (!Number.isInteger(value)) return invalid(`${key} must be an integer`);
    Object.assign(config, { [name]: value as unknown });
  }
  if (config.maxsize < 0) return invalid("maxsize must not be negative");
  return {
    value: {
      maxSizeBytes: (config.maxsize || DEFAULT_SIZE_MIB) * MIB,
      maxBackups: config.maxbackups,
      maxAgeMs: config.maxage * DAY_MS,
      compress: config.compress,
      localTime: config.localtime,
    },
  };
}

/** The rotation of the audit log. */
export function auditRotation(settings: Settings): LogRotation {
  return {
    maxSizeBytes: settings.number("audit-log-max-size"),
    maxBackups: settings.number("audit-log-max-backups"),
    maxAgeMs: settings.number("audit-log-max-age"),
    compress: settings.bool("audit-log-compress"),
    localTime: false,
  };
}

/** The error in the rotation settings of either log, or null. */
export function checkRotation(settings: Settings): string | null {
  const rotation = logRotation(settings);
  if ("error" in rotation) return rotation.error;
  // `100` without a unit would rotate at every line, and so delete the log.
  const { maxSizeBytes } = auditRotation(settings);
  if (maxSizeBytes === 0 || maxSizeBytes >= MIB) return null;
  return "--audit-log-max-size must be 0 or at least 1MiB; give a unit, such as 100MiB";
}
