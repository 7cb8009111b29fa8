// The settings of `skein confd`: confd's flags, its configuration file and its variables.

import { existsSync } from "node:fs";
import { ConfigError, readToml } from "../../programs/confd/resource.ts";
import type { FlagSet, FlagSpec } from "../common/flags.ts";
import { flag, refuseUndecoded } from "./command.ts";
import { CLIENT_FLAGS } from "./client-flags.ts";
import { METRICS_FLAG } from "./listen.ts";
import { PROCESS_FLAGS } from "./run-program.ts";

/** confd's names of the flags that all tools have. */
const ALIASES: Readonly<Record<string, string>> = {
  node: "endpoints",
  "client-ca-keys": "cacert",
  "client-cert": "cert",
  "client-key": "key",
  "client-insecure": "insecure-skip-tls-verify",
  username: "user",
};

/** Names in the configuration file that are not a flag's name with `_` for `-`. */
const FILE_NAMES: Readonly<Record<string, string>> = { nodes: "node", client_cakeys: "cacert" };

const VARIABLES: Readonly<Record<string, string>> = {
  CONFD_CLIENT_CAKEYS: "cacert",
  CONFD_CLIENT_CERT: "cert",
  CONFD_CLIENT_KEY: "key",
};

const LOG_LEVELS: Readonly<Record<string, string>> = {
  warning: "warn",
  fatal: "error",
  panic: "error",
};

/** All flags. */
export const CONFD_FLAGS: readonly FlagSpec[] = [
  flag("confdir", "string", "/etc/confd", "directory with conf.d and templates"),
  flag("config-file", "string", "/etc/confd/confd.toml", "file with defaults for these flags"),
  flag("backend", "string", "etcdv3", "source of the keys: etcdv3, etcd (the v2 API) or metad"),
  flag("prefix", "string", "", "prefix of all keys; replaces the prefix of each resource"),
  flag("onetime", "bool", "false", "process each resource once, and exit"),
  flag("watch", "bool", "false", "process a resource whenever its keys change"),
  flag("interval", "int", "600", "seconds between two rounds, without --watch and --onetime"),
  flag("noop", "bool", "false", "print pending changes as a diff, and change nothing"),
  flag("sync-only", "bool", "false", "run neither check_cmd nor reload_cmd"),
  flag("keep-stage-file", "bool", "false", "keep a new file that check_cmd has refused"),
  flag("dialect", "string", "", "template functions of confd or yunify; default: by --backend"),
  flag("srv-domain", "string", "", "domain whose SRV record _BACKEND._tcp names the endpoints"),
  flag("srv-record", "string", "", "full name of the SRV record that names the endpoints"),
  flag("scheme", "string", "http", "scheme of the endpoints from DNS: http or https"),
  flag("basic-auth", "bool", "false", "accepted for compatibility; --username is enough"),
  ...CLIENT_FLAGS,
  ...Object.entries(ALIASES).map(([alias, name]) => {
    const { type } = CLIENT_FLAGS.find((spec) => spec.name === name)!;
    return flag(alias, type, type === "bool" ? "false" : "", `the same as --${name}`);
  }),
  METRICS_FLAG,
  ...PROCESS_FLAGS,
];

/** Accepts what Go's `flag` package accepts in confd: one dash, and `-node` more than once. */
export function rewriteArgs(args: readonly string[]): string[] {
  const rewritten: string[] = [];
  const nodes: string[] = [];
  for (let at = 0; at < args.length; at++) {
    const [, name, inline] = /^--?([a-z][a-z-]+)(?:=([^]*))?$/.exec(args[at]!) ?? [];
    const type = CONFD_FLAGS.find((spec) => spec.name === name)?.type ?? "bool";
    const value = inline ?? (type === "bool" ? undefined : args[++at]);
    if (name === undefined) rewritten.push(args[at]!);
    else if (value === undefined) rewritten.push(`--${name}`);
    else if (name !== "node") rewritten.push(`--${name}=${value}`);
    else rewritten.push(`--node=${[...nodes, value].join(",")}`);
    if (name === "node" && value !== undefined) nodes.push(value);
  }
  return rewritten;
}

/**
 * Resolves aliases, and sets the flags that the command line left out: from the environment, else
 * from the configuration file. Returns the file's unknown names. @throws ConfigError
 */
export async function completeFlags(flags: FlagSet): Promise<string[]> {
  const setDefault = (given: string, text: string): string | null => {
    const name = ALIASES[given] ?? given;
    return flags.changed(name) ? null : flags.set(name, text);
  };
  for (const alias of Object.keys(ALIASES).filter((name) => flags.changed(name))) {
    setDefault(alias, alias === "node" ? flags.list(alias).join(",") : flags.shown(alias));
  }
  for (const [variable, name] of Object.entries(VARIABLES)) {
    refuseUndecoded(variable, process.env[variable] ?? "");
    if (process.env[variable]) setDefault(name, process.env[variable]);
  }
  const file = flags.text("config-file");
  const unknown: string[] = [];
  for (const [key, value] of existsSync(file) ? await readToml(file) : []) {
    const name = FILE_NAMES[key] ?? key.replaceAll("_", "-");
    if (!CONFD_FLAGS.some((spec) => spec.name === name)) unknown.push(key);
    // As in confd, an empty string in the file sets nothing.
    else if (value !== "") {
      const problem = setDefault(name, String(value));
      if (problem !== null) throw new ConfigError(`${file}: ${problem}`);
    }
  }
  const level = flags.text("log-level").toLowerCase() || "info";
  flags.set("log-level", LOG_LEVELS[level] ?? level);
  return unknown;
}
