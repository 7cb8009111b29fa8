/** Reads the tables of bench/RESULTS.md, which is the only record of most benchmarks. */

/** One row of a table. */
export class TableRow {
  readonly headings: readonly string[];
  readonly cells: readonly string[];

  constructor(headings: readonly string[], cells: readonly string[]) {
    this.headings = headings;
    this.cells = cells;
  }

  /** The first cell, which says what the row is about. */
  get name(): string {
    return this.cells[0]!;
  }

  /**
   * The number with which a cell begins, or NaN if it has none.
   * @param heading The start of the column's heading.
   * @param offset Selects a column that is so much further to the right.
   * @throws Error if the table has no such column.
   */
  number(heading: string, offset = 0): number {
    const column = this.headings.findIndex((each) => each.startsWith(heading));
    if (column < 0) throw new Error(`no column "${heading}" in: ${this.headings.join(" | ")}`);
    return Number.parseFloat(this.cells[column + offset]!.replaceAll(",", ""));
  }
}

/** A section of the page, with the rows of its first table. */
export interface Section {
  readonly title: string;
  readonly rows: readonly TableRow[];
}

function cellsOf(line: string): string[] {
  const cells = line.split("|").slice(1, -1);
  return cells.map((cell) => cell.trim());
}

/** A row whose first cell is empty gets the name of the row above it. */
function firstTableOf(text: string): TableRow[] {
  const table = /^\|.*(\n\|.*)*/m.exec(text)?.[0] ?? "";
  const [headings, , ...lines] = table.split("\n").map(cellsOf);
  const rows: TableRow[] = [];
  for (const [name, ...others] of lines) {
    rows.push(new TableRow(headings!, [name || (rows.at(-1)?.name ?? ""), ...others]));
  }
  return rows;
}

/** Splits Markdown at its headings of the second level. */
export function sectionsOf(page: string): Section[] {
  const texts = page.split(/^## /m).slice(1);
  return texts.map((text) => ({ title: text.split("\n")[0]!, rows: firstTableOf(text) }));
}
