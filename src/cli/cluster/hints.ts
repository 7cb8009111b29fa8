import { commandLine } from "../../base/terminal/shell.ts";
import { USER_SHELL } from "../../platform/node/system.ts";
import type { Member } from "./controls.ts";
import { endpointsOf } from "./layout.ts";
import type { Security } from "./security.ts";

/** What the suggested commands depend on, besides the members. */
export interface HintOptions {
  /** The command that runs `skeinctl`. */
  readonly tool: string;
  readonly security: Security;
  readonly hasShards: boolean;
  /** Keys can inject faults, after which `endpoint status` would fail. */
  readonly hasKeys: boolean;
}

/** Commands to try and the console's address. They name only members without a fault. */
export function commandHints(members: readonly Member[], options: HintOptions): string[] {
  const { tool, security, hasShards, hasKeys } = options;
  const healthy = members.filter(({ fault }) => fault === null).map(({ ports }) => ports);
  const endpoints = endpointsOf(healthy, false);
  const standbys = endpointsOf(healthy, true);
  const command = (at: readonly string[], words: string): string => {
    const flags = [`--endpoints=${at.join(",")}`, ...security.clientFlags];
    return `  ${tool} ${commandLine(flags, USER_SHELL)} ${words}`;
  };
  const size = members.filter(({ ports }) => ports.isStandby !== true).length;
  if (endpoints.length <= size / 2) {
    const lost = "The cluster has lost its majority, so requests fail until you heal it.";
    return standbys.length === 0 ? [lost] : [lost, command(standbys, "federation status")];
  }
  return [
    "The cluster is ready. Try this in another terminal:",
    "",
    command(endpoints, "put greeting hello"),
    command(endpoints, hasKeys ? "get greeting" : "endpoint status -w table"),
    ...(hasShards ? [command(endpoints, "shard status")] : []),
    ...(standbys.length === 0 ? [] : ["status", "switchover"]).map((words) =>
      command(standbys, `federation ${words}`),
    ),
    // With TLS, a browser would need a client certificate.
    ...(security.scheme === "http"
      ? ["", `Web console: http://${endpoints[0]}/console/`]
      : [command(endpoints, "console")]),
  ];
}
