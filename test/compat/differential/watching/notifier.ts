/** Wakes a function that waits for news. */
export class Notifier {
  #wake: (() => void) | null = null;

  /** Ends the current wait. Without one it has no effect, so look for news before waiting. */
  ring(): void {
    this.#wake?.();
  }

  /** Waits until `ring` is called, at most `limitMs`. */
  wait(limitMs: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = setTimeout(() => this.#wake?.(), limitMs);
      this.#wake = () => {
        this.#wake = null;
        clearTimeout(timer);
        resolve();
      };
    });
  }
}
