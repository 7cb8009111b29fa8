// How the command line and the environment combine with a configuration file.

import { dirname, resolve } from "node:path";
import { type Parsed, parseBool } from "../../../base/go/go-number.ts";
import type { Environment } from "./environment.ts";
import type { Value } from "./values.ts";

type Values = ReadonlyMap<string, Value>;

const PATH_SETTING = /-(?:file|dir)$|^(?:audit-log|log-outputs)$/u;
const NOT_A_PATH = /^(?:|stdout|stderr|default|systemd\/journal|file:.*)$/u;

/**
 * The settings of a member that has the file `file`. As in etcd, all others are ignored, with two
 * exceptions: `--rejoin`, which is for one start, and the flags next to a `member-folder` file.
 */
export function combineWithFile(
  file: string,
  inFile: Values,
  onLine: Values,
  env: Environment,
): Parsed<Values> {
  const values = new Map(inFile);
  const variable = env["ETCD_REJOIN"] ?? "";
  if (variable !== "") {
    const parsed = parseBool(variable, JSON.stringify(variable));
    if ("error" in parsed) return { error: `ETCD_REJOIN: ${parsed.error}` };
    values.set("rejoin", parsed.value);
  }
  if (onLine.has("rejoin")) values.set("rejoin", onLine.get("rejoin")!);
  if (inFile.get("member-folder") !== true) return { value: values };
  const inFolder = (path: string): string =>
    NOT_A_PATH.test(path) ? path : resolve(dirname(file), path);
  for (const [name, value] of inFile) {
    if (!PATH_SETTING.test(name)) continue;
    values.set(
      name,
      typeof value === "string" ? inFolder(value) : (value as string[]).map(inFolder),
    );
  }
  return { value: new Map([...values, ...onLine]) };
}
