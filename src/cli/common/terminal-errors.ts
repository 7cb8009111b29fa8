// On a terminal, an error ends with its cause and with what to type. Scripts and etcd's own tests
// rely on etcd's output, so pipes, exit codes and programs under etcd's names are not affected.

import { programName } from "../../platform/node/host.ts";
import { isTerminal } from "../../platform/node/process/stdio.ts";
import { maskControls } from "../../base/terminal/escape.ts";

const STDERR = 2;

/** True if standard error is a terminal, and the program was started under its own name. */
export function isReadByPerson(own: "skein" | "skeinctl" | "skeinutl"): boolean {
  return programName(own) === own && isTerminal(STDERR);
}

/**
 * Returns `command` in quotes, as the user should type it. If one of our npm scripts has started
 * this process, the programs are not on the PATH but in the clone's `bin`.
 */
export function typed(command: string, env = process.env): string {
  const isScript = /^(start|skeinctl|skeinutl)$/.test(env["npm_lifecycle_event"] ?? "");
  const isInClone = isScript && env["npm_package_name"] === "skeindb";
  return isInClone ? `'node bin/${command}'` : `'${command}'`;
}

/** The line that refers to the help of `command`, such as `skeinctl member add`. */
export function helpLine(command: string): string {
  return `Run ${typed(`${command} --help`)} for usage.\n`;
}

/** Pairs of a pattern for an error's text and the advice to print. The first match applies. */
export type Remedies = readonly (readonly [cause: RegExp, remedy: string])[];

/** The errors about a URL that may lack its scheme. Each pattern captures the URL. */
const URL_ERRORS = [
  /parse "([^"]+)": (?:missing protocol scheme|first path segment)/,
  /URL scheme must be http, https, unix, or unixs: ([^ \n]+)/,
  /"([^"]+)" is not a URL/,
];
/** A host, a port, or both, as in `localhost:2379`, `[::1]`, `:2379` and `2379`. */
const BARE_ADDRESS = /^(?:\/\/)?(?:(\d+)|([\w.-]+|\[[\w:.%]+\])?(?::(\d+))?)\/?$/;

/** What to type if `error` is about an address that was given in place of a URL. */
export function missingSchemeRemedy(error: string): string | undefined {
  const given = URL_ERRORS.map((pattern) => pattern.exec(error)?.[1]).find(Boolean);
  const parts = given === undefined ? null : BARE_ADDRESS.exec(given);
  if (parts === null) return undefined;
  const [, onlyPort, host = "127.0.0.1", port = onlyPort ?? "PORT"] = parts;
  const address = `${host}:${port}`;
  const advice = `Write http://${address}, or https://${address} for TLS.`;
  return `The scheme is missing in "${given}". ${advice}`;
}

/** The last line after `command` has failed with `error`. By default it refers to the help. */
export function remedyLine(error: string, command: string, remedies: Remedies): string {
  const remedy = missingSchemeRemedy(error) ?? remedies.find(([cause]) => cause.test(error))?.[1];
  if (remedy === undefined) return helpLine(command);
  return `${remedy.replaceAll(/'(skein[^']*)'/g, (_, quoted: string) => typed(quoted))}\n`;
}

/** A log entry as a line of plain text. */
export function plainLogLine(level: string, message: string, fields: object = {}): string {
  const label = { info: "", warn: "Warning: " }[level] ?? "Error: ";
  const details = Object.entries(fields).map(([name, value]) =>
    name === "error" ? String(value) : `${name}=${String(value)}`,
  );
  // A field may quote a server, which must not control the terminal.
  return `${label}${message}${details.length > 0 ? ": " : ""}${maskControls(details.join(", "))}\n`;
}
