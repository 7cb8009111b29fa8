/** An entry's index and term. Two logs that both have such an entry are equal up to it. */
export interface EntryId {
  readonly index: number;
  readonly term: number;
}

/** The terms of a run of consecutive entries, rebuilt from the WAL's records in file order. */
export class TermTable {
  /** The first entry whose record was seen. A snapshot record gives the term of the one before. */
  firstEntry = 0;
  /** The first index of each term, ascending. */
  #starts: EntryId[] = [];
  #lastIndex = -1;

  /** 0 for an index outside the run. */
  termOf(index: number): number {
    if (index > this.#lastIndex) return 0;
    return this.#starts.findLast((start) => start.index <= index)?.term ?? 0;
  }

  /** An entry overwrites those at the same or a higher index. After a gap, a new run begins. */
  addEntry(index: number, term: number): void {
    if (index > this.#lastIndex + 1) this.#starts = [];
    const starts = this.#starts;
    while (starts.length > 0 && starts.at(-1)!.index >= index) starts.pop();
    if (starts.length === 0) this.firstEntry = index;
    if (starts.at(-1)?.term !== term) starts.push({ index, term });
    this.#lastIndex = index;
  }

  /** A snapshot that the run does not contain came from a leader, and replaces the log. */
  addSnapshot({ index, term }: EntryId): void {
    const isBefore = index < (this.#starts[0]?.index ?? 0);
    if (isBefore || this.termOf(index) === term) return;
    this.#starts = [{ index, term }];
    this.#lastIndex = index;
    this.firstEntry = index + 1;
  }
}
