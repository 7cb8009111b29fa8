/** The tables with which bench/RESULTS.md opens. */
import { readFileSync } from "node:fs";
import path from "node:path";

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
}

/** The record of one run. */
export interface Run {
  /** Command, date, commit and machine. */
  readonly origin: string;
  /** The release of etcd that Skein was compared with, such as "3.7.4". */
  readonly etcdVersion: string;
  /** The load and the method, in Markdown. */
  readonly about: string;
  readonly rows: readonly Measured[];
}

export const TITLES = {
  kubernetes: "A large Kubernetes cluster",
  everyday: "Everyday load",
};
export type Benchmark = keyof typeof TITLES;
export const HEADLINE_FILE = path.join(import.meta.dirname, "runs.json");

export function readRuns(): Record<Benchmark, Run> {
  return JSON.parse(readFileSync(HEADLINE_FILE, "utf8")) as Record<Benchmark, Run>;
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
    row.etcd > 0 ? (row.skein / row.etcd).toFixed(2) : "",
    ...(row.target === undefined ? ["", ""] : [`≤ ${row.target}`, isMet(row) ? "met" : "NOT MET"]),
  ]);
  const table = [["figure", "members", "Skein", other, "ratio", "target", ""], ...lines];
  return other === "etcd" ? table : table.map((line) => line.slice(0, -2));
}
