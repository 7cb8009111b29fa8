import { pause } from "../transport/pause.ts";
import { within } from "../transport/within.ts";
import type { ClientView } from "../view.ts";
import { follow, type Keys, type Snapshot, type Source } from "./follow.ts";
import { frozenCopy, isSameValue } from "./values.ts";
import { byteText } from "../../base/text.ts";

/** Pause after the server refused a read or watch, in ms. An administrator may repair that. */
const REFUSED_PAUSE_MS = 1000;

/** For recipes that work in the background. */
export interface BackgroundOptions {
  /** Receives errors that no call can report. The recipe keeps trying. Default: a warning. */
  readonly onError?: (error: Error) => void;
}

/**
 * Returns a function that passes an error to `onError`. If that throws, the exception is uncaught,
 * as in any listener. Without `onError`, it warns of each error that differs from the last one.
 * The warning begins with the name of the recipe and its key, including the client's namespace.
 */
export function reporter(
  { platform, prefix }: ClientView,
  { recipe, key }: { readonly recipe: string; readonly key: string },
  options: BackgroundOptions,
): (error: unknown) => Error {
  const subject = `${recipe} ${JSON.stringify(byteText(prefix) + key)}`;
  let lastMessage = "";
  return (error) => {
    const reason = error instanceof Error ? error : new Error(String(error));
    if (options.onError !== undefined) platform.defer(() => options.onError?.(reason));
    else if (reason.message !== lastMessage) platform.warn?.(`${subject}: ${reason.message}`);
    lastMessage = reason.message;
    return reason;
  };
}

/** The keys that a live value is computed from, and their first state. */
export interface LiveStart<T> {
  readonly source: Source<Keys>;
  readonly first: Snapshot<Keys>;
  /** Computes the value from the keys. Changes are detected by comparing the results. */
  readonly view: (keys: Keys) => T;
}

/**
 * A value that follows the cluster in the background. While the cluster cannot be reached, the last
 * value stays. Iterate over it for the current value and each later one; a slow loop skips to the
 * newest. Loops end when it or the client is closed.
 */
export class Live<T> implements AsyncIterable<T>, Disposable, AsyncDisposable {
  #value: T;
  #error: Error | null = null;
  /** Counts the changes of the value. */
  #version = 0;
  #isClosed = false;
  readonly #closing = new AbortController();
  readonly #waiters: (() => void)[] = [];

  /** @throws what `view` throws for the first state. Later it keeps the last good value. */
  protected constructor(
    client: ClientView,
    recipe: string,
    start: LiveStart<T>,
    options: BackgroundOptions,
  ) {
    const { source, view } = start;
    let first: Snapshot<Keys> | undefined = start.first;
    this.#value = frozenCopy(view(first.state));
    const report = reporter(client, { recipe, key: source.prefix }, options);
    const fail = (error: unknown): void => void (this.#error = report(error));
    const limits = {
      platform: client.platform,
      parent: client.closed,
      signal: this.#closing.signal,
    };
    const run = async (signal: AbortSignal): Promise<void> => {
      while (!signal.aborted) {
        try {
          for await (const { state } of follow(client, source, signal, first)) {
            this.#update(() => view(state), fail);
          }
        } catch (error) {
          first = undefined;
          if (!signal.aborted) fail(error);
        }
        await pause(client.platform, REFUSED_PAUSE_MS, signal);
      }
    };
    const close = (): void => this.close();
    within(limits, run).then(close, close);
  }

  /** The newest value that this process has seen, deeply frozen. Reading it makes no call. */
  get value(): T {
    return this.#value;
  }

  /** Why `value` is out of date: an invalid update, or refused access. Otherwise null. */
  get error(): Error | null {
    return this.#error;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<T, void, undefined> {
    for (let seen = -1; !this.#isClosed;) {
      if (seen === this.#version) await new Promise<void>((wake) => this.#waiters.push(wake));
      else {
        seen = this.#version;
        yield this.#value;
      }
    }
  }

  /** Stops following. `value` keeps its last state. */
  close(): void {
    this.#isClosed = true;
    this.#closing.abort();
    this.#wake();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
  }

  #update(compute: () => T, fail: (error: unknown) => void): void {
    try {
      const value = compute();
      this.#error = null;
      if (isSameValue(value, this.#value)) return;
      this.#value = frozenCopy(value);
      this.#version += 1;
      this.#wake();
    } catch (error) {
      fail(error);
    }
  }

  #wake(): void {
    for (const wake of this.#waiters.splice(0)) wake();
  }
}
