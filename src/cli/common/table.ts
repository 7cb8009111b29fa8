import { lossyText } from "../../base/text.ts";
import { alignRight, widthOf } from "./text-width.ts";

/** The header and the rows of a table; the simple output format uses them, too. */
export interface Rows {
  readonly header: readonly string[];
  readonly rows: readonly (readonly string[])[];
}

/** Centres a text; an odd space is on the right. */
function centre(text: string, width: number): string {
  const left = Math.floor((width - widthOf(text)) / 2);
  return " ".repeat(left) + text + " ".repeat(width - widthOf(text) - left);
}

/** A table with lines around it: header centred, cells aligned to the right. */
export function renderTable({ header, rows }: Rows): string {
  const cells = rows.map((row) => row.map(lossyText));
  const widths = header.map((title, column) =>
    Math.max(widthOf(title), ...cells.map((row) => widthOf(row[column] as string))),
  );
  const rule = (left: string, middle: string, right: string): string =>
    `${left}${widths.map((width) => "─".repeat(width + 2)).join(middle)}${right}\n`;
  const line = (texts: readonly string[]): string => `│ ${texts.join(" │ ")} │\n`;
  let out = rule("┌", "┬", "┐");
  out += line(header.map((title, column) => centre(title, widths[column] as number)));
  if (cells.length > 0) out += rule("├", "┼", "┤");
  for (const row of cells) {
    out += line(row.map((cell, column) => alignRight(cell, widths[column] as number)));
  }
  return out + rule("└", "┴", "┘");
}
