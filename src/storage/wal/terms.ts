/** The terms of a log's entries while it is read, by the index at which each term begins. */
export class Terms {
  readonly #runs: { readonly index: number; readonly term: number }[] = [];
  #lastIndex = 0;
  #lastTerm = -1;

  /** Entry `index` replaces all from there on. Nothing is known of those before a gap. */
  note(index: number, term: number): void {
    const isNext = index === this.#lastIndex + 1;
    if (!isNext || term !== this.#lastTerm) {
      const runs = this.#runs;
      if (index > this.#lastIndex + 1) runs.length = 0;
      while (runs.length > 0 && runs.at(-1)!.index >= index) runs.pop();
      runs.push({ index, term });
    }
    this.#lastIndex = index;
    this.#lastTerm = term;
  }

  /** The log begins anew behind a snapshot of this entry. */
  restart(index: number, term: number): void {
    this.#runs.length = 0;
    this.#lastTerm = -1;
    this.note(index, term);
  }

  /** The term of entry `index`; undefined when the log does not have it. */
  at(index: number): number | undefined {
    if (index > this.#lastIndex) return undefined;
    return this.#runs.findLast((run) => run.index <= index)?.term;
  }
}
