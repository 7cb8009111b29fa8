import type { CheckReport } from "../../../offline/check.ts";
import { humanBytes } from "../../../base/units.ts";
import type { SnapshotStatus } from "../../../offline/snapshot-status.ts";
import { ToolError, Exit } from "../../../base/terminal/exit.ts";
import { renderTable } from "../../common/table.ts";
import { goJsonString, goQuote } from "../../../base/go/go-text.ts";
import { lossyText, toByteString } from "../../../base/text.ts";

/** The result of `hashkv`. */
export interface KvHash {
  readonly hash: number;
  readonly hashRevision: number;
  /** -1 when nothing was compacted. */
  readonly compactRevision: number;
}

const FORMATS = ["simple", "fields", "json", "protobuf", "table"] as const;

/** A value of `--write-out`. */
export type Format = (typeof FORMATS)[number];

/** @throws ToolError (exit code 4) for a format that etcdutl does not know. */
export function formatOf(text: string): Format {
  const format = FORMATS.find((each) => each === text);
  if (format !== undefined) return format;
  throw new ToolError(Exit.badFeature, "unsupported output format");
}

/** One result in the forms that the formats need: JSON, fields, and a table of one row. */
interface Sheet {
  readonly json: string;
  readonly fields: readonly (readonly [name: string, value: string | number])[];
  readonly titles: readonly string[];
  readonly cells: readonly string[];
}

/**
 * The result in one format. @throws ToolError (exit code 4) for `protobuf`; etcdutl, too, refuses
 * it only after the work.
 */
function render(sheet: Sheet, format: Format): string {
  switch (format) {
    case "simple":
      return `${sheet.cells.join(", ")}\n`;
    case "json":
      return `${sheet.json}\n`;
    case "fields":
      return sheet.fields.map(([name, value]) => `"${name}" : ${value}\n`).join("");
    case "table":
      return renderTable({ header: sheet.titles, rows: [sheet.cells] });
    case "protobuf":
      throw new ToolError(Exit.badFeature, "protobuf not supported as output format");
  }
}

/** The output of `snapshot status`. `version` is a byte string. */
export function statusText(status: SnapshotStatus, format: Format): string {
  const { hash, revision, totalKey, totalSize, version } = status;
  const json =
    `{"hash":${hash},"revision":${revision},"totalKey":${totalKey},` +
    `"totalSize":${totalSize},"version":${lossyText(goJsonString(version))}}`;
  return render(
    {
      json,
      fields: [
        ["Hash", hash],
        ["Revision", revision],
        ["Keys", totalKey],
        ["Size", totalSize],
        ["Version", lossyText(version)],
      ],
      titles: ["HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", "VERSION"],
      cells: [
        hash.toString(16),
        String(revision),
        String(totalKey),
        humanBytes(totalSize),
        version,
      ],
    },
    format,
  );
}

/** The output of `hashkv`. */
export function hashText({ hash, hashRevision, compactRevision }: KvHash, format: Format): string {
  return render(
    {
      json:
        `{"hash":${hash},"hashRevision":${hashRevision},` + `"compactRevision":${compactRevision}}`,
      fields: [
        ["Hash", hash],
        ["Hash revision", hashRevision],
        ["Compact revision", compactRevision],
      ],
      titles: ["HASH", "HASH REVISION", "COMPACT REVISION"],
      cells: [hash, hashRevision, compactRevision].map(String),
    },
    format,
  );
}

/** The output of `check`: one line for each problem, or a summary; in JSON everything. */
export function reportText(file: string, report: CheckReport, format: Format): string {
  const verdict = verdictOf(report);
  if (format === "json") return `${JSON.stringify({ file, verdict, ...report })}\n`;
  if (format !== "simple") {
    throw new ToolError(Exit.badFeature, `${format} not supported as output format`);
  }
  if (report.problems.length > 0) return report.problems.map((each) => `${each}\n`).join("");
  if (report.doubt !== null) return `${file}: ${verdict}: ${report.doubt}\n`;
  const { pages, freePages, pairs, changes, revision, digest } = report;
  const counts = `${pages} pages (${freePages} free), ${pairs} pairs, ${changes} changes`;
  return `${file}: ${verdict}: ${counts} up to revision ${revision}, digest ${digest}\n`;
}

type Verdict = "sound" | "inconclusive" | "in doubt" | "damaged";

function verdictOf({ problems, doubt, warning }: CheckReport): Verdict {
  if (problems.length > 0) return "damaged";
  if (doubt !== null) return "in doubt";
  return warning === null ? "sound" : "inconclusive";
}

/** A text as a Go string literal. */
export function quoted(text: string): string {
  return lossyText(goQuote(toByteString(text)));
}
