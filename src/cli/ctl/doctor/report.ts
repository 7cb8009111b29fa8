// The doctor's result in words. `-w json` prints it, and `screen.ts` draws it.

import { lossyText } from "../../../base/text.ts";
import { humanBytes } from "../../../base/units.ts";
import { commandLines, type ConnectionFlags } from "../../../doctor/commands.ts";
import type { Diagnosis } from "../../../doctor/diagnosis.ts";
import { type Database, type Facts, failuresTolerated } from "../../../doctor/facts.ts";
import type { Space } from "../../../doctor/space/tally.ts";
import { adviceOf, filled, type Finding, FINDINGS, UNCHECKED } from "../../../doctor/texts.ts";

/** The exit codes of monitoring plugins. */
export const EXIT_CODES = { healthy: 0, warning: 1, critical: 2, unknown: 3 } as const;

/** What was found out about a cluster, or about a file. */
export interface Examination {
  readonly diagnosis: Diagnosis;
  readonly facts: Facts | null;
  readonly database: (Database & { readonly name: string }) | undefined;
  readonly space: Space | null;
}

/** docs/guides/doctor.md describes the fields. Names are text here, not byte strings. */
export interface Report {
  readonly status: keyof typeof EXIT_CODES;
  readonly findings: readonly (Pick<Finding, "id" | "severity" | "cause"> & {
    readonly title: string;
    readonly advice: string;
    readonly commands: readonly string[];
  })[];
  readonly unchecked: readonly { readonly id: string; readonly text: string }[];
  readonly cluster: (Facts & { readonly failuresTolerated: number | null }) | null;
  readonly database: (Database & { readonly name: string; readonly freeBytes: number }) | null;
  readonly space: Space | null;
}

function decoded<T extends { readonly name: string }>(rows: readonly T[]): T[] {
  return rows.map((row) => ({ ...row, name: lossyText(row.name) }));
}

/** A cluster is not called healthy unless its members are known, and one has told its state. */
export function reportOf(examination: Examination, connection: ConnectionFlags): Report {
  const { diagnosis, facts, database, space } = examination;
  const isKnown = database !== undefined && !facts?.listError;
  return {
    status: diagnosis.findings[0]?.severity ?? (isKnown ? "healthy" : "unknown"),
    findings: diagnosis.findings.map((finding) => ({
      id: finding.id,
      severity: finding.severity,
      ...(finding.cause && { cause: finding.cause }),
      title: filled(FINDINGS[finding.id][0], finding.values, humanBytes),
      advice: filled(adviceOf(finding), finding.values, humanBytes),
      commands: commandLines(finding.steps, connection),
    })),
    unchecked: diagnosis.unchecked.map(({ id, values }) => ({
      id,
      text: filled(UNCHECKED[id], values, humanBytes),
    })),
    cluster: facts && { failuresTolerated: failuresTolerated(facts), ...facts },
    database: database
      ? { ...database, freeBytes: database.fileBytes - database.inUseBytes }
      : null,
    space: space && {
      ...space,
      prefixes: decoded(space.prefixes),
      keys: decoded(space.keys),
      resources: decoded(space.resources),
      namespaces: decoded(space.namespaces),
      writers: decoded(space.writers),
    },
  };
}
