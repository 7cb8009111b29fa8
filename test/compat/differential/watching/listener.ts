import type { CallHandler, CallStatus } from "../../../../src/client/transport/live-call.ts";
import { WATCH_PATH } from "../../watch/watch-call.ts";
import type { OpenCall, Wire } from "../wire.ts";
import { readWatchReply, type WatchReply } from "./watch-reply.ts";

/** One Watch call. Collects the responses and calls `onNews` for each. */
export class Listener implements CallHandler {
  readonly responses: WatchReply[] = [];
  /** Code and text of the status when the call has ended. */
  status: string | null = null;
  readonly #call: OpenCall;
  readonly #onNews: () => void;

  constructor(wire: Wire, onNews: () => void, token: string) {
    this.#onNews = onNews;
    this.#call = wire.open(WATCH_PATH, this, token);
  }

  send(request: Uint8Array): void {
    this.#call.send(request);
  }

  close(): void {
    this.#call.close();
  }

  wantsMore(): boolean {
    return true;
  }

  onMessage(bytes: Uint8Array): void {
    this.responses.push(readWatchReply(bytes));
    this.#onNews();
  }

  onEnd({ code, message }: CallStatus): void {
    this.status = `${code} ${message}`;
    this.#onNews();
  }
}
