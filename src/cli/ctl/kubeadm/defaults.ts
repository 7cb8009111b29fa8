// The one place that decides whether a command takes its connection from a kubeadm node.

import { toByteString } from "../../../base/text.ts";
import { quoted } from "../../../base/terminal/shell.ts";
import { ToolError } from "../../../base/terminal/exit.ts";
import { environmentName } from "../command/environment.ts";
import { GLOBAL_FLAGS } from "../command/global-flags.ts";
import type { Command, Invocation } from "../io.ts";
import { findNodeEtcd } from "./find-etcd.ts";

/** The flags that say which cluster to reach, or as whom. */
const CONNECTION =
  /^(endpoints|folder|cacert|cert|key|user|password.*|auth-jwt-token|insecure-.*|discovery-srv.*)$/;
/** In a remedy: the program's name before a command that does not look for the node's etcd. */
const PLAIN_COMMAND =
  /\bskeinctl(?= (?:alarm|compaction|defrag|del|diff|endpoint|get|history|member|put|snapshot|tree)\b)/g;

/** One setting of the user turns the search off, so that two clusters' settings are never mixed. */
function hasConnection({ flags, io }: Invocation): boolean {
  const names = GLOBAL_FLAGS.map(({ name }) => name).filter((name) => CONNECTION.test(name));
  return names.some((name) => flags.changed(name) || io.env[environmentName(name)] !== undefined);
}

/** A file or a backup may be of any cluster. */
function needsCluster({ name }: Command, { flags }: Invocation): boolean {
  return !flags.changed("snapshot") && !(name === "changes" && flags.changed("from"));
}

/**
 * Sets the flags as if the user had typed them, so the commands that the doctor and the console
 * print repeat them. Returns them as text for a shell; null on a machine that is no kubeadm node.
 */
async function useNodeEtcd({ flags, io }: Invocation): Promise<string | null> {
  const found = await findNodeEtcd(io.nodeRoot ?? "");
  if (found === null) return null;
  const { manifest, connection, prefix } = found;
  const settings = Object.entries<string>({ ...connection }).filter(([, value]) => value !== "");
  for (const [name, value] of settings) flags.set(name, toByteString(value));
  if (prefix !== null) flags.setDefault("registry-prefix", toByteString(prefix));
  const text = settings.map(([name, value]) => `--${name}=${quoted(value)}`).join(" ");
  const showsPrefix = prefix !== null && !flags.changed("registry-prefix");
  const keys = showsPrefix ? `, with Kubernetes' keys below ${quoted(prefix)}` : "";
  io.err(toByteString(`Using the etcd in ${manifest}${keys}. Its flags are:\n  ${text}\n`));
  return toByteString(text);
}

/** Lets `command` find the etcd of a kubeadm node, if the user has named no connection. */
export function onNode(command: Command): Command {
  return {
    ...command,
    async run(invocation) {
      const searches = needsCluster(command, invocation) && !hasConnection(invocation);
      const flagsText = searches ? await useNodeEtcd(invocation) : null;
      if (flagsText === null) return command.run!(invocation);
      const withFlags = (text: string): string =>
        text.replaceAll(PLAIN_COMMAND, (name) => `${name} ${flagsText}`);
      // Warnings have remedies too. Standard output has the users' values, which must not change.
      const io = { ...invocation.io, err: (text: string) => invocation.io.err(withFlags(text)) };
      try {
        return await command.run!({ ...invocation, io });
      } catch (error) {
        if (!(error instanceof ToolError)) throw error;
        throw new ToolError(error.exitCode, withFlags(error.message));
      }
    },
  };
}
