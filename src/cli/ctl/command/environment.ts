import type { FlagSet } from "../../common/flags.ts";
import { REDACTED } from "../../../base/secrets.ts";
import { fromByteString, lossyText, toByteString } from "../../../base/text.ts";
import { folderSettings } from "../../../client/node-folder.ts";
import { ToolError, Exit } from "../../../base/terminal/exit.ts";
import type { Io } from "../io.ts";
import { log } from "../log.ts";
import { CLUSTER_FLAG, GLOBAL_FLAGS } from "./global-flags.ts";

const PREFIX = "ETCDCTL_";

/** The name of a flag's variable: `ETCDCTL_` and the flag in upper case, with `-` as `_`. */
export function environmentName(flag: string): string {
  return PREFIX + flag.toUpperCase().replaceAll("-", "_");
}

/** The environment as Node gives it to the server and to skeinutl. */
export function decodedEnvironment({ env }: Io): Record<string, string> {
  const entries = Object.entries(env).map(([name, bytes = ""]) => [name, lossyText(bytes)]);
  return Object.fromEntries(entries) as Record<string, string>;
}

function logOf(io: Io, level: "warn" | "fatal", message: string, variable: string): void {
  log(io, level, message, { "environment-variable": variable });
}

/**
 * Sets global flags from the environment and `--folder`, and warns of unknown `ETCDCTL_` variables.
 * @throws ToolError when a flag is set both there and on the command line.
 */
export function applyEnvironment(flags: FlagSet, io: Io): void {
  // In etcdctl, every flag that a command inherits has a variable.
  const inherited = [...GLOBAL_FLAGS, ...flags.specs.filter((spec) => spec === CLUSTER_FLAG)];
  const known = new Map(inherited.map((spec) => [environmentName(spec.name), spec.name]));
  const given = [...known.values()].filter((name) => flags.changed(name));
  const hasPassword = given.includes("password") || flags.text("user").includes(":");
  for (const [variable, name] of known) {
    const value = io.env[variable] ?? "";
    if (value === "" || given.includes(name)) continue;
    if (name === "password-file" && hasPassword) continue;
    const problem = flags.set(name, value);
    // An invalid value is ignored, as by etcdctl. But the default endpoint is another cluster, and
    // these two `insecure` flags are on by default.
    if (problem !== null && /^(endpoints|insecure-(transport|discovery))$/u.test(name))
      throw new ToolError(Exit.error, `${variable}: ${problem}`);
  }
  for (const variable of Object.keys(io.env)) {
    if (!variable.startsWith(PREFIX)) continue;
    const name = known.get(variable);
    if (name === undefined) logOf(io, "warn", "unrecognized environment variable", variable);
    else if (given.includes(name)) {
      const text =
        "conflicting environment variable is shadowed by corresponding command-line flag " +
        "(either unset environment variable or disable flag)";
      if (io.isReadByPerson === true) throw new ToolError(Exit.error, `${variable}: ${text}`);
      logOf(io, "fatal", text, variable);
      throw new ToolError(Exit.error, "");
    }
  }
  if (flags.changed("folder")) applyFolder(flags);
}

/** The folder's settings are defaults, so the doctor's commands repeat only its name. */
function applyFolder(flags: FlagSet): void {
  const dir = fromByteString(flags.text("folder"));
  try {
    const settings = folderSettings(dir, (name) => flags.changed(name));
    for (const [name, text] of Object.entries(settings)) flags.setDefault(name, toByteString(text));
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    throw new ToolError(Exit.badArgs, toByteString(error.message));
  }
}

/** For `--debug`: prints every global flag as a variable, without secrets. */
export function dumpSettings(flags: FlagSet, io: Io): void {
  const names = GLOBAL_FLAGS.map((spec) => spec.name).sort();
  for (const name of names) {
    let value = flags.shown(name);
    if (name === "user") value = value.replace(/:.+/s, `:${REDACTED}`);
    if (name === "password" || name === "auth-jwt-token") value &&= REDACTED;
    io.err(`${environmentName(name)}=${value}\n`);
  }
}
