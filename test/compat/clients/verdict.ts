import type { LongResult } from "../../../scripts/test/long.ts";

/** Lines that a client reported: `ok …`, `unserved …` or `FAIL …: why`. */
export type Report = readonly string[];

/**
 * Methods that Skein does not serve yet, by the beginning of the name in the client, with the
 * feature that they belong to.
 */
export type Unserved = Readonly<Record<string, string>>;

/**
 * Compares a report with the list of methods that are not supported yet. It is a failure when
 * another method is not supported, or when one on the list works: then it has to be removed there.
 */
export function judge(report: Report, unserved: Unserved): Report {
  return report.map((line) => {
    const space = line.indexOf(" ");
    const outcome = line.slice(0, space);
    const name = line.slice(space + 1);
    if (outcome === "FAIL") return line;
    const known = Object.keys(unserved).find((method) => name.startsWith(method));
    if (outcome === "unserved") {
      return known === undefined
        ? `FAIL ${name}: the server does not know it`
        : `skipped ${name}: ${unserved[known]}`;
    }
    return known === undefined ? line : `FAIL ${name}: it works now, take ${known} off the list`;
  });
}

/** Counts the lines that passed and that failed. */
export function count(lines: Report): LongResult {
  const having = (outcome: string): number =>
    lines.filter((line) => line.startsWith(outcome)).length;
  return { passed: having("ok "), failed: having("FAIL ") };
}

/**
 * Formats a judged report for methods.txt: the methods by type, and those that are not supported by
 * the reason.
 */
export function describe(title: string, report: Report): string {
  const lists = new Map<string, Set<string>>();
  for (const line of report) {
    const [, outcome, methods, rest] = METHODS.exec(line) ?? [];
    for (const method of methods?.split(", ") ?? []) {
      const [type, name] = method.split(".") as [string, string];
      const reason = `not supported yet, ${rest?.split(": ").at(-1)}`;
      const [label, word] = outcome === "ok" ? [type, name] : [reason, method];
      lists.set(label, (lists.get(label) ?? new Set()).add(word));
    }
  }
  const rows = [...lists].map(
    ([label, words]) => `- ${label}: ${[...words].toSorted().join(", ")}`,
  );
  return `### ${title}\n\n${rows.toSorted().join("\n")}\n`;
}

/** Matches a line about methods: `ok Type.method, Type.method: what is special`. */
const METHODS = /^(ok|skipped) (\w+\.\w+(?:, \w+\.\w+)*)(?:: (.*))?$/;
