import { string } from "../arguments.ts";
import { EtcdError, GrpcCode } from "../errors.ts";
import { sharedAbortController } from "../node-signal.ts";
import { pause } from "../transport/pause.ts";
import { within } from "../transport/within.ts";
import type { ClientView } from "../view.ts";
import { follow, type Keys, type Snapshot, type Source } from "./follow.ts";
import { Freshness } from "./freshness.ts";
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

/** Adds a slash to `prefix`, unless it is empty or ends in one of the separators `/ . : _ -`. */
export function withSeparator(prefix: string): string {
  return /(^|[/.:_-])$/.test(string(prefix, "prefix")) ? prefix : `${prefix}/`;
}

/** How a `Follower` passes on what it learns. */
interface Display<S> {
  /** Shows a new state. If it throws, the old one stays, and is stale until the next change. */
  onChange(snapshot: Snapshot<S>): void;
  /** The state is still the same at this revision. */
  onProgress?(revision: number): void;
}

/** What all live values share: they follow keys in the background, and know if they are current. */
export class Follower implements Disposable, AsyncDisposable {
  protected readonly report: (error: unknown) => Error;
  readonly #client: ClientView;
  readonly #freshness: Freshness;
  readonly #closing = sharedAbortController();
  /** An invalid update or refused access, and when the value was last confirmed before it. */
  #refusal: { readonly error: Error; readonly sinceMs: number } | null = null;

  protected constructor(
    client: ClientView,
    subject: { readonly recipe: string; readonly key: string },
    options: BackgroundOptions,
  ) {
    this.#client = client;
    this.#freshness = new Freshness(client);
    this.report = reporter(client, subject, options);
  }

  /**
   * True if a majority of the cluster has confirmed, within the last 10 s, that no change is
   * missing here, and no check has failed since. Reading it makes no call.
   */
  get isCurrent(): boolean {
    return this.error === null;
  }

  /** 0 while `isCurrent`. Otherwise the time since the value was last known to be current. */
  get staleForMs(): number {
    if (this.isCurrent) return 0;
    const sinceMs = this.#refusal?.sinceMs ?? this.#freshness.confirmedAtMs;
    return Math.max(1, Math.ceil(this.#client.platform.monotonicMs() - sinceMs));
  }

  /** Why it is not current: an outage, refused access, an invalid update or `close`. Or null. */
  get error(): Error | null {
    const closed = [this.closed, this.#client.closed].find(({ aborted }) => aborted);
    if (closed !== undefined) return closed.reason as Error;
    return this.#refusal?.error ?? this.#freshness.doubt;
  }

  /** Stops following. The last state stays readable. */
  close(): void {
    this.#closing.abort(new EtcdError(GrpcCode.canceled, "the live value is closed"));
  }

  [Symbol.dispose](): void {
    this.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
  }

  /** Aborts when this or its client is closed. */
  protected get closed(): AbortSignal {
    return this.#closing.signal;
  }

  /** Follows `source` until it is closed. `first` is from `timedRead`, and is already shown. */
  protected follow<S>(source: Source<S>, first: Snapshot<S>, display: Display<S>): void {
    const client = this.#client;
    const { platform } = client;
    const freshness = this.#freshness;
    const read: Source<S>["read"] = (options) => {
      freshness.recordInterruption();
      return source.read(options);
    };
    const followFrom = async (shown: Snapshot<S> | undefined, signal: AbortSignal) => {
      for await (const snapshot of follow(client, { ...source, read }, signal, shown, true)) {
        if (signal.aborted) return;
        if (snapshot.isProgress === true) display.onProgress?.(snapshot.revision);
        else if (snapshot !== shown) this.#update(display, snapshot);
        freshness.record(snapshot);
      }
    };
    const run = async (parent: AbortSignal): Promise<void> => {
      let round = new AbortController();
      void freshness.monitor(source.prefix, parent, () => round.abort());
      for (let shown: Snapshot<S> | undefined = first; !parent.aborted; shown = undefined) {
        round = new AbortController();
        try {
          await within({ platform, parent, signal: round.signal }, (own) => followFrom(shown, own));
        } catch (error) {
          if (parent.aborted || round.signal.aborted) continue;
          this.#refuse(error);
          await pause(platform, REFUSED_PAUSE_MS, parent);
        }
      }
    };
    freshness.record(first);
    const close = (): void => this.close();
    within({ platform, parent: client.closed, signal: this.closed }, run).then(close, close);
  }

  #update<S>(display: Display<S>, snapshot: Snapshot<S>): void {
    try {
      display.onChange(snapshot);
      this.#refusal = null;
    } catch (error) {
      this.#refuse(error);
    }
  }

  #refuse(error: unknown): void {
    const sinceMs = this.#refusal?.sinceMs ?? this.#freshness.confirmedAtMs;
    this.#refusal = { error: this.report(error), sinceMs };
  }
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
export class Live<T> extends Follower implements AsyncIterable<T> {
  #value: T;
  /** Counts the changes of the value. */
  #version = 0;
  readonly #waiters: (() => void)[] = [];

  /** @throws what `view` throws for the first state. Later it keeps the last good value. */
  protected constructor(
    client: ClientView,
    recipe: string,
    start: LiveStart<T>,
    options: BackgroundOptions,
  ) {
    const { source, first, view } = start;
    super(client, { recipe, key: source.prefix }, options);
    this.#value = frozenCopy(view(first.state));
    this.closed.addEventListener("abort", () => this.#wake());
    this.follow(source, first, { onChange: ({ state }) => this.#show(view(state)) });
  }

  /** The newest value that this process has seen, deeply frozen. Reading it makes no call. */
  get value(): T {
    return this.#value;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<T, void, undefined> {
    for (let seen = -1; !this.closed.aborted;) {
      if (seen === this.#version) await new Promise<void>((wake) => this.#waiters.push(wake));
      else {
        seen = this.#version;
        yield this.#value;
      }
    }
  }

  #show(value: T): void {
    if (isSameValue(value, this.#value)) return;
    this.#value = frozenCopy(value);
    this.#version += 1;
    this.#wake();
  }

  #wake(): void {
    for (const wake of this.#waiters.splice(0)) wake();
  }
}
