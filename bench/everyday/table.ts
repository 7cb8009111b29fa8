/** The tables of the everyday benchmark and of the Kubernetes benchmark. */
import { markdownTable } from "../report.ts";
import { titleOf } from "../servers.ts";

/** One figure of both servers. Lower is better. */
export interface Measured {
  readonly label: string;
  readonly unit: string;
  /** The size of the cluster, such as "3" or "3, mutual TLS". */
  readonly members: string;
  readonly skein: number;
  readonly etcd: number;
  /** The highest acceptable Skein ÷ etcd, if there is one. */
  readonly target?: number | undefined;
  /** etcd failed requests in this run. Its figure then has no bound, so the row has no ratio. */
  readonly isOverloaded?: boolean;
}

/** The table for bench/RESULTS.md. */
export function recordedTable(rows: readonly Measured[]): string {
  const [headings, ...lines] = tableOf(rows, titleOf("etcd-3.7"));
  const table = markdownTable(headings!, lines);
  if (!rows.some(({ isOverloaded }) => isOverloaded)) return table;
  return `${table}\n\nWhere etcd was overloaded and failed requests, a row has no ratio.`;
}

export function isMet({ skein, etcd, target }: Measured): boolean {
  return target === undefined || skein <= target * etcd;
}

/**
 * The headings, then a line for each row. `other` names what Skein is compared with. Only the table
 * for the default has our targets.
 */
export function tableOf(rows: readonly Measured[], other = "etcd"): string[][] {
  const digits = (value: number) => value.toLocaleString("en-US", { maximumSignificantDigits: 3 });
  const lines = rows.map((row) => [
    `${row.label}, ${row.unit}`,
    row.members,
    digits(row.skein),
    digits(row.etcd),
    row.etcd > 0 && !row.isOverloaded ? (row.skein / row.etcd).toFixed(2) : "",
    ...(row.target === undefined ? ["", ""] : [`≤ ${row.target}`, isMet(row) ? "met" : "NOT MET"]),
  ]);
  const table = [["figure", "members", "Skein", other, "ratio", "target", ""], ...lines];
  return other === "etcd" ? table : table.map((line) => line.slice(0, -2));
}
