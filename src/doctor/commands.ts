// Turns steps into lines that can be pasted into the shell in which the doctor ran.

import { commandLine, quoted } from "../base/terminal/shell.ts";
import type { Step } from "./texts.ts";

/** How the user has connected. It has no password and no token. */
export interface ConnectionFlags {
  /** The flags of the command line, by name. */
  readonly flags: Readonly<Record<string, string>>;
  /** The flags that the environment sets. skeinctl refuses to get one of them as a flag too. */
  readonly inEnvironment: readonly string[];
}

function assignment(flag: string, value: string): string {
  return `ETCDCTL_${flag.toUpperCase().replaceAll("-", "_")}=${quoted(value)}`;
}

/** Endpoints from DNS would replace those of a step. */
function isDiscovery(flag: string): boolean {
  return flag.startsWith("discovery-srv");
}

function lineOf({ program, words, flags }: Step, connection: ConnectionFlags): string {
  if (program !== undefined) return commandLine([program, ...words]);
  const line = [commandLine(["skeinctl", ...words])];
  for (const [name, value] of Object.entries({ ...connection.flags, ...flags })) {
    if (flags?.["endpoints"] !== undefined && isDiscovery(name)) continue;
    if (connection.inEnvironment.includes(name)) line.unshift(assignment(name, value));
    else line.push(`--${name}=${quoted(value)}`);
  }
  return line.join(" ");
}

/**
 * The lines for a POSIX shell. Variables that the shell may lack are exported in the first line,
 * because a command behind several of them is hard to find.
 */
export function commandLines(steps: readonly Step[], connection: ConnectionFlags): string[] {
  const { inEnvironment } = connection;
  const all = Object.entries(connection.flags);
  const exported = all.filter(([name]) => inEnvironment.includes(name) && !isDiscovery(name));
  const flags = Object.fromEntries(all.filter((each) => !exported.includes(each)));
  const lines: string[] = [];
  if (exported.length > 0 && steps.some(({ program }) => program === undefined)) {
    lines.push(`export ${exported.map(([name, value]) => assignment(name, value)).join(" ")}`);
  }
  for (const step of steps) {
    const line = (step.needsDecision ? "# " : "") + lineOf(step, { flags, inEnvironment });
    lines.push(step.needsPrevious ? `${lines.pop()} && ${line}` : line);
  }
  return lines;
}

/** True if one of the `earlier` findings has shown all these `lines`, so that they are left out. */
export function isRepeated(
  lines: readonly string[],
  earlier: readonly (readonly string[])[],
): boolean {
  return earlier.some((shown) => lines.every((line) => shown.includes(line)));
}

/** Breaks a line after each `&&`, so that no command hides at its end. A comment stays whole. */
export function displayed(line: string): string[] {
  return line.startsWith("#") ? [line] : line.split(/(?<= &&) (?=skeinctl |ETCDCTL_)/);
}
