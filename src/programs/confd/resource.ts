// Template resources: the TOML files in `conf.d`.

import { readdir, readFile } from "node:fs/promises";
import { join } from "node:path";
import { parse, TomlError } from "smol-toml";
import { exactFileText, hasExtension } from "../../base/node/text-file.ts";
import { toByteString } from "../../base/text.ts";
import type { Logger } from "../../platform/logger.ts";
import { cleanPath } from "./key-functions.ts";

const SETTINGS = "src dest keys prefix uid gid mode check_cmd reload_cmd".split(" ");
/** The largest id that chown(2) takes. */
const ID_MAX = 2 ** 32 - 2;

/** One file to keep up to date. */
export interface Resource {
  /** The path of the template. */
  readonly src: string;
  readonly dest: string;
  /** Templates see keys without it. A clean, absolute path, as a byte string. */
  readonly prefix: string;
  /** The paths to read, with the prefix, as byte strings. */
  readonly paths: readonly string[];
  /** Undefined for the ids of this process. */
  /** Undefined to keep the owner of the existing file; the same for `gid`. */
  readonly uid: number | undefined;
  readonly gid: number | undefined;
  /** Undefined to keep the mode of the existing file. */
  readonly mode: number | undefined;
  /** Shell commands; empty for none. */
  readonly checkCmd: string;
  readonly reloadCmd: string;
}

/** A file cannot be read or is invalid. The message names it. */
export class ConfigError extends Error {
  override readonly name = "ConfigError";
}

/** Reads a TOML file. As in confd, the case of names is ignored. @throws ConfigError */
export async function readToml(file: string): Promise<Map<string, unknown>> {
  try {
    return lowerCased(parse(exactFileText(await readFile(file))));
  } catch (error) {
    const line = error instanceof TomlError ? `:${error.line}` : "";
    throw new ConfigError(`${file}${line}: ${(error as Error).message.split("\n", 1)[0]}`);
  }
}

function lowerCased(table: object): Map<string, unknown> {
  return new Map(Object.entries(table).map(([name, value]) => [name.toLowerCase(), value]));
}

/**
 * Loads all resources below `confdir/conf.d`, in the order of their paths. A `prefix` that is not
 * empty replaces theirs, as in confd. @throws ConfigError
 */
export async function loadResources(
  confdir: string,
  prefix: string,
  logger: Logger,
): Promise<Resource[]> {
  const directory = join(confdir, "conf.d");
  const names = await readdir(directory, { recursive: true }).catch((error: Error) => {
    throw new ConfigError(`${error.message}; set --confdir to the directory that has conf.d`);
  });
  // A mounted ConfigMap holds every file a second time, in a directory such as `..data`.
  const files = names
    .filter((name) => hasExtension(name, ".toml") && !name.startsWith(".."))
    .sort();
  if (files.length === 0) logger.log("warn", "found no template resources", { directory });
  const resources: Resource[] = [];
  for (const file of files.map((name) => join(directory, name))) {
    const template = (await readToml(file)).get("template");
    if (typeof template !== "object") throw new ConfigError(`${file}: [template] is missing`);
    const table = lowerCased(template!);
    const unknown = [...table.keys()].filter((name) => !SETTINGS.includes(name));
    if (unknown.length > 0) logger.log("warn", "ignoring unknown settings", { file, unknown });
    if (prefix !== "") table.set("prefix", prefix);
    resources.push(toResource(file, table, join(confdir, "templates")));
  }
  return resources;
}

function toResource(file: string, table: Map<string, unknown>, templates: string): Resource {
  const refuse = (name: string, wanted: string): never => {
    throw new ConfigError(`${file}: ${name} must be ${wanted}`);
  };
  const text = (name: string): string => {
    const value = table.get(name) ?? "";
    return typeof value === "string" && !value.includes("\0") ? value : refuse(name, "a string");
  };
  const id = (name: string): number | undefined => {
    const value = table.get(name) ?? -1;
    const isId = typeof value === "number" && Number.isInteger(value) && value >= -1;
    if (!isId || value > ID_MAX) return refuse(name, "a numeric id");
    return value === -1 ? undefined : value;
  };
  const keys = table.get("keys") ?? [];
  if (!Array.isArray(keys) || !keys.every((key) => typeof key === "string")) {
    return refuse("keys", 'a list of strings, such as ["/app"]');
  }
  const mode = /^(?:0o?)?([0-7]{1,4})$|^$/.exec(text("mode")) ?? refuse("mode", 'like "0644"');
  const prefix = cleanPath(toByteString(`/${text("prefix")}`));
  return {
    src: join(templates, text("src") || refuse("src", "set")),
    dest: text("dest") || refuse("dest", "set"),
    prefix,
    paths: keys.map((key) => cleanPath(`${prefix}/${toByteString(key)}`)),
    uid: id("uid"),
    gid: id("gid"),
    mode: mode[1] === undefined ? undefined : Number.parseInt(mode[1], 8),
    checkCmd: text("check_cmd"),
    reloadCmd: text("reload_cmd"),
  };
}
