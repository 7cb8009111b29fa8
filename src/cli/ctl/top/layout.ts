// Arranges tables on a terminal screen. All text from the cluster passes through `printable`.

import { printable } from "../../../base/terminal/escape.ts";
import { alignRight, widthOf } from "../../common/text-width.ts";

/** A table with a heading. The first column gets the width that the others leave. */
export interface Panel {
  readonly headings: readonly string[];
  readonly rows: readonly (readonly string[])[];
  /** Shown instead of rows, if there are none. */
  readonly whenEmpty: string;
}

/** From this width on, two panels fit side by side. */
const TWO_COLUMNS_MIN = 150;
const GUTTER = "    ";
/** No column but the first is wider, so that a long user name cannot push the others out. */
const CELL_COLUMNS_MAX = 28;

/** Pads `text` to `width`, or cuts out its middle: both ends of a key tell something. */
export function fit(text: string, width: number): string {
  if (widthOf(text) <= width) return text + " ".repeat(width - widthOf(text));
  const chars = Array.from(text);
  for (let kept = Math.min(chars.length, width - 1); kept > 0; kept--) {
    const head = Math.ceil(kept / 2);
    const cut = [...chars.slice(0, head), "…", ...chars.slice(chars.length - kept + head)].join("");
    if (widthOf(cut) <= width) return fit(cut, width);
  }
  return " ".repeat(Math.max(width, 0));
}

/** The heading and at most `rowsMax` rows, each exactly `width` cells wide. */
export function tableLines(panel: Panel, width: number, rowsMax: number): string[] {
  const table = [panel.headings, ...panel.rows.slice(0, rowsMax)].map((row) => row.map(printable));
  const widths = panel.headings.map((_, at) =>
    Math.min(CELL_COLUMNS_MAX, Math.max(...table.map((row) => widthOf(row[at] ?? "")))),
  );
  widths[0] = Math.max(12, width - widths.slice(1).reduce((sum, each) => sum + each + 2, 0));
  const isNumeric = widths.map((_, at) => at > 0 && /^[\d-]/.test(table[1]?.[at] ?? ""));
  const lines = table.map((row) =>
    widths
      .map((each, at) =>
        fit(isNumeric[at] ? alignRight(row[at] ?? "", each) : (row[at] ?? ""), each),
      )
      .join("  "),
  );
  if (panel.rows.length === 0) lines.push(printable(panel.whenEmpty));
  return lines.map((line) => fit(line, width));
}

/** A line of the screen. */
export interface Line {
  readonly text: string;
  readonly style?: "heading" | "alert";
}

/** Fills `height` lines with panels. Short panels leave their space to long ones. */
export function panelLines(panels: readonly Panel[], width: number, height: number): Line[] {
  const perBand = width >= TWO_COLUMNS_MIN && panels.length > 1 ? 2 : 1;
  const bands = [...Map.groupBy(panels, (_, at) => Math.floor(at / perBand)).values()];
  const wanted = bands.map((band) => Math.max(1, ...band.map(({ rows }) => rows.length)));
  const total = (rowsMax: number): number =>
    wanted.reduce((sum, rows) => sum + 1 + Math.min(rows, rowsMax), 0);
  let rowsMax = Math.max(...wanted);
  while (rowsMax > 1 && total(rowsMax) > height) rowsMax--;
  const panelWidth = Math.floor((width - (perBand - 1) * GUTTER.length) / perBand);
  return bands.flatMap((band) => {
    const tables = band.map((panel) => tableLines(panel, panelWidth, rowsMax));
    return Array.from({ length: Math.max(...tables.map(({ length }) => length)) }, (_, at) => ({
      text: tables.map((lines) => lines[at] ?? " ".repeat(panelWidth)).join(GUTTER),
      ...(at === 0 ? { style: "heading" as const } : {}),
    }));
  });
}
