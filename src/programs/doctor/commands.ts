// Turns steps into lines that can be pasted into the shell in which the doctor ran.

import type { Step } from "./texts.ts";

/** How the user has connected. It has no password and no token. */
export interface ConnectionFlags {
  /** The flags of the command line, by name. */
  readonly flags: Readonly<Record<string, string>>;
  /** The flags that the environment sets. skeinctl refuses to get one of them as a flag too. */
  readonly inEnvironment: readonly string[];
}

/** Names and URLs come from the cluster, and must not be able to run anything in a shell. */
function quoted(word: string): string {
  if (/^[\w@%+=:,./-]+$/.test(word)) return word;
  return `'${word.replace(/\p{C}/gu, "?").replaceAll("'", "'\\''")}'`;
}

function lineOf({ program, words, flags }: Step, connection: ConnectionFlags): string {
  if (program !== undefined) return [program, ...words].map(quoted).join(" ");
  const line = ["skeinctl", ...words.map(quoted)];
  for (const [name, value] of Object.entries({ ...connection.flags, ...flags })) {
    // Endpoints from DNS would replace those of the step.
    if (flags?.["endpoints"] !== undefined && name.startsWith("discovery-srv")) continue;
    const variable = `ETCDCTL_${name.toUpperCase().replaceAll("-", "_")}`;
    if (connection.inEnvironment.includes(name)) line.unshift(`${variable}=${quoted(value)}`);
    else line.push(`--${name}=${quoted(value)}`);
  }
  return line.join(" ");
}

/** The lines for a POSIX shell. */
export function commandLines(steps: readonly Step[], connection: ConnectionFlags): string[] {
  const lines: string[] = [];
  for (const step of steps) {
    const line = (step.needsDecision ? "# " : "") + lineOf(step, connection);
    lines.push(step.needsPrevious ? `${lines.pop()} && ${line}` : line);
  }
  return lines;
}

/** Breaks a line after each `&&`, so that no command hides at its end. A comment stays whole. */
export function displayed(line: string): string[] {
  return line.startsWith("#") ? [line] : line.split(/(?<= &&) (?=skeinctl |ETCDCTL_)/);
}
