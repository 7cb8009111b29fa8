/** Units of work (a field read, an operation checked) per step: about 0.1 ms. */
const PIECES_PER_STEP = 512;

/** Tells a loop over many small units of work when to yield. */
export class StepCounter {
  #done = 0;

  /** Counts one unit. Returns true if the caller should yield. */
  isDue(): boolean {
    this.#done += 1;
    return this.#done % PIECES_PER_STEP === 0;
  }
}
