// The flags and variables with which every tool connects to its cluster. They have etcdctl's names.

import { folderSettings } from "../../client/node-folder.ts";
import { type FlagSet, type FlagSpec, UsageError } from "../common/flags.ts";
import { flag, refuseUndecoded } from "./command.ts";

/** The flags that `clientOptions` reads. */
export const CLIENT_FLAGS: readonly FlagSpec[] = [
  flag("endpoints", "strings", "127.0.0.1:2379", "comma-separated client endpoints of the cluster"),
  flag("folder", "string", "", "folder with endpoints and certificates, from init or grant"),
  flag("cacert", "string", "", "file with the CA certificates that verify the cluster"),
  flag("cert", "string", "", "file with the client certificate to show to the cluster"),
  flag("key", "string", "", "file with the key of --cert"),
  flag("insecure-skip-tls-verify", "bool", "false", "accept any certificate of the cluster"),
  flag("user", "string", "", "name[:password] to log in with"),
  flag("password", "string", "", "password; --user is then the whole name"),
  flag("password-file", "string", "", "file with the password, which keeps it out of `ps`"),
  flag("dial-timeout", "duration", "5s", "how long a connection may take to open"),
  // Without pings, a watch would wait for ever on a member that has lost power.
  flag("keepalive-time", "duration", "10s", "idle time before a member is pinged; at least 10s"),
  flag("keepalive-timeout", "duration", "10s", "how long a member may take to answer a ping"),
];

/**
 * Sets the connection flags that the tool has, and that are not set yet, from etcdctl's variables,
 * such as `ETCDCTL_CACERT`. Returns the names of the variables that it has used.
 * @throws UsageError for an invalid value.
 */
export function applyVariables(flags: FlagSet, env: NodeJS.ProcessEnv): string[] {
  const names = new Set([...CLIENT_FLAGS.map(({ name }) => name), "command-timeout"]);
  const hasInlinePassword = flags.changed("user") && flags.text("user").includes(":");
  if (hasInlinePassword || flags.changed("password")) {
    names.delete("password");
    names.delete("password-file");
  }
  const used: string[] = [];
  for (const { name } of flags.specs) {
    const variable = `ETCDCTL_${name.toUpperCase().replaceAll("-", "_")}`;
    const value = env[variable];
    if (!names.has(name) || flags.changed(name) || !value) continue;
    refuseUndecoded(variable, value);
    const problem = flags.set(name, value);
    if (problem !== null) throw new UsageError(`${variable}: ${problem}`);
    used.push(variable);
  }
  if (flags.changed("folder")) applyFolder(flags);
  return used;
}

function applyFolder(flags: FlagSet): void {
  try {
    const settings = folderSettings(flags.text("folder"), (name) => flags.changed(name));
    for (const [name, text] of Object.entries(settings)) {
      if (!flags.changed(name)) flags.set(name, text);
    }
  } catch (error) {
    throw error instanceof RangeError ? new UsageError(error.message) : error;
  }
}
