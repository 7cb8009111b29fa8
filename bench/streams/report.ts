/** Writes the figures of watches and leases as tables, for bench/RESULTS.md and the terminal. */
import { aligned, markdownTable } from "../report.ts";
import { compareFigures } from "./results.ts";
import type { RecordedStreams } from "./results.ts";
import { STREAMS_ROWS } from "./rows.ts";

const HEADINGS = ["row", "figure", "skein", "etcd 3.7", "ratio", "target", ""];

const withoutTarget = (row: readonly string[]): readonly string[] => row.slice(0, -2);

function shown(value: number | undefined): string {
  if (value === undefined) return "";
  if (Math.abs(value) >= 100) return Math.round(value).toLocaleString("en-US");
  return value >= 10 ? value.toFixed(1) : value.toFixed(2);
}

function cells({ rows }: RecordedStreams): readonly (readonly string[])[] {
  return STREAMS_ROWS.flatMap(({ name }) => {
    const row = rows[name];
    if (row === undefined) return [];
    return compareFigures(name, row).map(({ figure, ours, theirs, target, verdict }) => {
      const ratio = ours === undefined || theirs === undefined ? undefined : ours / theirs;
      return [name, figure, shown(ours), shown(theirs), shown(ratio), target, verdict];
    });
  });
}

/** The table as text with aligned columns. */
export function streamsTable(recorded: RecordedStreams): string {
  return aligned([HEADINGS, ...cells(recorded)]);
}

/** Heading of the section in bench/RESULTS.md. */
export const STREAMS_TITLE = "Watches and leases";

/** The text of that section. */
export function streamsSection(recorded: RecordedStreams): string {
  const rows = STREAMS_ROWS.filter(({ name }) => recorded.rows[name] !== undefined);
  const about = rows.map(({ name, what }) => {
    const { date, commit, rounds } = recorded.rows[name]!;
    return `- ${name}: ${what}. ${date}, commit ${commit}, rounds: ${rounds}`;
  });
  const versions = Object.entries(recorded.versions).map(([name, text]) => `- ${name}: ${text}`);
  const { note = "" } = recorded;
  return `\`npm run bench -- streams\`: each row on fresh servers in turn, medians. Load from the
same machine by \`test/compat/load/streams/skein-streams.c\`, which checks that all events
arrive and that no lease expires early. The rows deletion and put beside watchers use
etcd's Go client instead. CPU is user + system of the server.
${note}

- Machine: ${recorded.machine}
${[...versions, ...about].join("\n")}

${markdownTable(withoutTarget(HEADINGS), cells(recorded).map(withoutTarget))}`;
}
