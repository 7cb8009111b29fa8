/** The everyday table as text, and its record. */
import { writeFileSync } from "node:fs";
import path from "node:path";
import { chart, CHART_FILE } from "../../scripts/generate/docs-chart.ts";
import { markdownTable, writeFirstSection } from "../report.ts";
import { type FigureId, FIGURES } from "./rows.ts";

/** The medians of one figure in one setup. */
export interface Measured {
  readonly figure: FigureId;
  readonly members: number;
  readonly isTls: boolean;
  readonly skein: number;
  readonly etcd: number;
}

export interface RecordedEveryday {
  readonly date: string;
  readonly machine: string;
  readonly commit: string;
  readonly command: string;
  readonly rounds: number;
  readonly medians: readonly Measured[];
}

const CHART_DATA = path.join(import.meta.dirname, "..", "everyday.json");
/** The chart has its own section for saturated members. */
const CHARTED = ["idleCpu", "lightCpu", "mixCpu", "watchP99", "idleRss", "loadedRss"] as const;

const ABOUT = `Skein is the bundled server of the npm package. Each round starts new clusters of
Skein and of etcd 3.7, and runs these loads on them in order. CPU is that of all threads and
members. Memory is the mean RSS of a member. With mutual TLS, peers use it too.

1. Idle, for 3 s.
2. 100 puts a second of 1 KiB to one key, for 4 s, to the leader. The processes are still cold.
3. The Kubernetes-like mix, for 4 s, to all members. Each second has 60 compare-and-put transactions
   with values of 2 to 10 KiB, 30 gets, 5 lists of 40 keys in three pages, and 5 progress requests.
   Five prefix watches with \`prev_kv\` receive the changes.
4. 500 puts a second with one watcher, for 2 s, to the leader.
5. 60,000 puts of 1 KiB to one key, 128 at a time, to all members. Memory is read right after them.

The first three run on both clusters at once, the others on one cluster after the other.`;

const digits = (value: number): string =>
  value.toLocaleString("en-US", { maximumSignificantDigits: 3 });

export function targetOf({ figure, members }: Measured): number {
  return FIGURES[figure].targets[members === 1 ? 0 : 1];
}

export function isMet(measured: Measured): boolean {
  return measured.skein / measured.etcd <= targetOf(measured);
}

/** The headings, then a line for each of `medians`. `other` names what Skein is compared with. */
export function tableOf(medians: readonly Measured[], other = "etcd"): string[][] {
  const lines = medians.map((each) => [
    `${FIGURES[each.figure].label}, ${FIGURES[each.figure].unit}`,
    `${each.members}${each.isTls ? ", mutual TLS" : ""}`,
    digits(each.skein),
    digits(each.etcd),
    (each.skein / each.etcd).toFixed(2),
    `≤ ${targetOf(each)}`,
    isMet(each) ? "met" : "NOT MET",
  ]);
  const table = [["figure", "members", "Skein", other, "ratio", "target", ""], ...lines];
  return other === "etcd" ? table : table.map((line) => line.slice(0, -2));
}

/** Writes bench/everyday.json, bench/RESULTS.md and the README's chart. */
export function record(everyday: RecordedEveryday): void {
  const { command, date, commit, rounds, machine, medians } = everyday;
  const [headings, ...lines] = tableOf(medians);
  const rows = CHARTED.map((figure) => {
    const [oneMember, threeMembers] = medians
      .filter((each) => each.figure === figure && !each.isTls)
      .map(({ skein, etcd }) => Number((skein / etcd).toPrecision(3)));
    return { label: FIGURES[figure].label, oneMember, threeMembers };
  });
  const method = "Skein ÷ etcd 3.7 without TLS; see RESULTS.md.";
  writeFileSync(CHART_DATA, `${JSON.stringify({ commit, method, rows }, undefined, 2)}\n`);
  writeFirstSection(
    [
      "## Everyday load",
      `\`${command}\`, ${date}, commit ${commit}. Medians of ${rounds} rounds.`,
      `- Machine: ${machine}`,
      markdownTable(headings!, lines),
      ABOUT,
    ].join("\n\n"),
  );
  writeFileSync(CHART_FILE, chart());
}
