// Checks a member's configuration for `skeinctl migrate plan` and `skeinutl restore apply`. It uses
// the server's own parser, so that they cannot disagree.

import { redactUrls } from "../../../base/secrets.ts";
import type { MemberConfig } from "../../../replica/config.ts";
import type { Environment } from "./environment.ts";
import { interpret, type Interpretation } from "./interpret.ts";
import type { Note } from "./note.ts";
import { SURROUNDINGS } from "./surroundings.ts";

/** What the server says about the flags, variables and configuration file of one member. */
export interface FlagReport {
  /** Why it would not start; null if it would. */
  readonly refusal: string | null;
  readonly warnings: readonly string[];
}

/**
 * What the server would say about the command line `words` and the variables in `env`, when it
 * starts on a member's existing data. The first word may be the name of the program.
 */
export function checkFlags(words: readonly string[], env: Environment): FlagReport {
  const argv = words[0]?.startsWith("-") ? words : words.slice(1);
  return reportOf(interpretWithData(argv, env));
}

/** The configuration with which the server would start on its data, or why it would refuse. */
export function readMemberConfig(argv: readonly string[], env: Environment): MemberConfig | string {
  const outcome = interpretWithData(argv, env);
  return outcome.kind === "run" ? outcome.config : reportOf(outcome).refusal!;
}

/** The `expected-host` that a member without data would check; undefined if there is none. */
export function expectedHostOf(argv: readonly string[], env: Environment): string | undefined {
  const outcome = interpret(argv, { ...SURROUNDINGS, env, hasMember: () => false });
  return outcome.kind === "run" ? outcome.expectedHost : undefined;
}

function interpretWithData(argv: readonly string[], env: Environment): Interpretation {
  return interpret(argv, { ...SURROUNDINGS, env, hasMember: () => true });
}

function reportOf(outcome: Interpretation): FlagReport {
  switch (outcome.kind) {
    case "run":
      return { refusal: null, warnings: warningsIn(outcome.notes) };
    case "invalid":
      return { refusal: redactUrls(outcome.message), warnings: warningsIn(outcome.notes) };
    case "usage":
    case "plain":
      return { refusal: redactUrls(outcome.message), warnings: [] };
    case "conflict":
      return { refusal: `${outcome.variable} is set, and so is its flag`, warnings: [] };
    case "help":
    case "version":
      return { refusal: `--${outcome.kind} starts no member`, warnings: [] };
  }
}

function warningsIn(notes: readonly Note[]): string[] {
  return notes
    .filter(({ level }) => level === "warn")
    .map(({ message, fields }) => redactUrls([message, ...Object.values(fields)].join(": ")));
}
