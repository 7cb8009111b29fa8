import type { HttpListener } from "../../platform/http.ts";

/** Holds requests without a body until a member is ready. Their connections count their memory. */
export class StartGate {
  isOpen = false;
  readonly #held = new Set<() => void>();

  /** Calls `answer` when the gate opens, unless the client has left by then. */
  hold(answer: () => void): HttpListener {
    this.#held.add(answer);
    return { onBody() {}, onEnd() {}, onWritable() {}, onAbort: () => this.#held.delete(answer) };
  }

  /** Answers the requests that are held. */
  open(): void {
    this.isOpen = true;
    for (const answer of this.#held) answer();
    this.#held.clear();
  }
}
