/** Callbacks that wait until the Raft core knows that an entry is applied. */
export class FollowUps {
  #waiting: { readonly index: number; readonly run: () => void }[] = [];

  add(index: number, run: () => void): void {
    this.#waiting.push({ index, run });
  }

  /** Runs the callbacks of the entries up to `appliedIndex`. */
  runUpTo(appliedIndex: number): void {
    const waiting = this.#waiting;
    if (waiting.length === 0) return;
    this.#waiting = waiting.filter(({ index }) => index > appliedIndex);
    for (const { index, run } of waiting) if (index <= appliedIndex) run();
  }
}
