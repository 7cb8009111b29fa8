/** Minimum interval between updates, in ms. Work that ends sooner shows nothing. */
const SHOW_EVERY_MS = 200;
/** The remaining time is estimated once a stage has run this long, in ms. */
const ESTIMATE_AFTER_MS = 1000;
/** With its label and figures, a bar of this width fits in 80 columns. */
const BAR_COLUMNS = 30;
/** Moves to the start of the line and clears it. */
const CLEAR_LINE = "\r\u001b[K";
/** A line that wraps could not be cleared, so wrapping is off while it is written. */
const WRAP_OFF = "\u001b[?7l";
const WRAP_ON = "\u001b[?7h";

/** Standard error and a clock. */
export interface ProgressOutput {
  /** True when standard error is a terminal that understands cursor movements. */
  readonly isTerminal: boolean;
  err(text: string): void;
  /** Milliseconds since an arbitrary origin. */
  nowMs(): number;
  sleep(delayMs: number): Promise<void>;
}

/** A progress bar in one line of standard error. It writes nothing unless that is a terminal. */
export class ProgressBar {
  readonly #output: ProgressOutput;
  #shownMs: number;
  #isShown = false;
  #stage = { what: "", startMs: 0, startDone: 0 };

  constructor(output: ProgressOutput) {
    this.#output = output;
    this.#shownMs = output.nowMs();
  }

  /** `what` names the stage, for example "reading pages". `done` and `total` have the same unit. */
  show(what: string, done: number, total: number): void {
    if (!this.#output.isTerminal) return;
    const nowMs = this.#output.nowMs();
    if (what !== this.#stage.what) this.#stage = { what, startMs: nowMs, startDone: done };
    if (nowMs - this.#shownMs < SHOW_EVERY_MS) return;
    this.#shownMs = nowMs;
    const share = total === 0 ? 1 : Math.min(done / total, 1);
    const bar = "#".repeat(Math.floor(share * BAR_COLUMNS)).padEnd(BAR_COLUMNS, "-");
    const elapsedMs = nowMs - this.#stage.startMs;
    const gained = done - this.#stage.startDone;
    const canEstimate = elapsedMs >= ESTIMATE_AFTER_MS && gained > 0 && done < total;
    const left = canEstimate ? `, ${clockText((elapsedMs * (total - done)) / gained)} left` : "";
    this.#draw(`${what} [${bar}] ${Math.floor(share * 100)}%${left}`);
  }

  /** Shows the elapsed time until `work` settles, for work that reports no progress. */
  async during<T>(what: string, work: Promise<T>): Promise<T> {
    const output = this.#output;
    const startMs = output.nowMs();
    let isRunning = output.isTerminal;
    const tick = async (): Promise<void> => {
      await output.sleep(SHOW_EVERY_MS);
      if (!isRunning) return;
      this.#draw(`${what} ${clockText(output.nowMs() - startMs)}`);
      void tick();
    };
    if (isRunning) void tick();
    try {
      return await work;
    } finally {
      isRunning = false;
      this.end();
    }
  }

  /** Removes the line. Call it before any other output; `show` may follow again. */
  end(): void {
    if (this.#isShown) this.#output.err(CLEAR_LINE);
    this.#isShown = false;
  }

  #draw(line: string): void {
    this.#isShown = true;
    this.#output.err(`${CLEAR_LINE}${WRAP_OFF}${line}${WRAP_ON}`);
  }
}

/** Minutes and seconds, such as `1:05`. */
function clockText(ms: number): string {
  const seconds = Math.round(ms / 1000);
  return `${Math.floor(seconds / 60)}:${String(seconds % 60).padStart(2, "0")}`;
}
