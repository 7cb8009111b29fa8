/** Counts outcomes, in rows. */
export class Tally {
  readonly #rows = new Map<string, Map<string, number>>();

  add(row: string, outcome: string): void {
    const counts = this.#rows.get(row) ?? new Map<string, number>();
    this.#rows.set(row, counts.set(outcome, (counts.get(outcome) ?? 0) + 1));
  }

  print(): void {
    for (const row of [...this.#rows.keys()].sort()) {
      const counts = [...this.#rows.get(row)!].map(([outcome, count]) => `${count} ${outcome}`);
      console.log(`${row}: ${counts.join("; ")}`);
    }
  }
}
