import type { HttpHandler, HttpListener, HttpResponse } from "../../platform/http.ts";

/**
 * Makes an exception of a handler or of its listener break off only that response. `onFault` logs
 * it, or throws it again if it must end the process. An `Exchange` needs none of this.
 */
export function containFaults(
  handler: HttpHandler,
  onFault: (error: unknown) => void,
): HttpHandler {
  return (request, response) => {
    try {
      const listener = handler(request, response);
      return listener && new ContainedListener(listener, response, onFault);
    } catch (error) {
      onFault(error);
      response.abort();
      return null;
    }
  };
}

class ContainedListener implements HttpListener {
  readonly #listener: HttpListener;
  readonly #response: HttpResponse;
  readonly #onFault: (error: unknown) => void;

  constructor(listener: HttpListener, response: HttpResponse, onFault: (error: unknown) => void) {
    this.#listener = listener;
    this.#response = response;
    this.#onFault = onFault;
  }

  onBody(bytes: Uint8Array, start: number, end: number): void {
    this.#contain(() => this.#listener.onBody(bytes, start, end));
  }

  onEnd(): void {
    this.#contain(() => this.#listener.onEnd());
  }

  onWritable(): void {
    this.#contain(() => this.#listener.onWritable());
  }

  onAbort(): void {
    try {
      this.#listener.onAbort();
    } catch (error) {
      this.#onFault(error);
    }
  }

  #contain(event: () => void): void {
    try {
      event();
    } catch (error) {
      this.#onFault(error);
      this.#response.abort();
      this.onAbort();
    }
  }
}
