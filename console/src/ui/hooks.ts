import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { isConnected, isVisible } from "../api/cluster.ts";
import { revision } from "../api/gateway.ts";

export interface Query<T> {
  /** The last result. It stays while the member is unreachable. */
  readonly data: T | undefined;
  readonly error: Error | undefined;
  reload(): void;
}

export interface QueryOptions {
  /** Reload at this interval. */
  readonly everyMs?: number;
  /** Reload when the store's revision changes. */
  readonly isLive?: boolean;
}

const CHECK_MS = 100;
const REDRAW_MS = 200;
/** After a load, wait this many times as long as it took, to bound the load on the member. */
const REST_FACTOR = 2;

/** Loads data, again whenever `inputs` change. At most one load is in flight. */
export function useQuery<T>(
  load: () => Promise<T>,
  inputs: readonly unknown[],
  { everyMs = Infinity, isLive = false }: QueryOptions = {},
): Query<T> {
  const [, redraw] = useState({});
  const query = useMemo(
    () => ({
      data: undefined as T | undefined,
      error: undefined as Error | undefined,
      isDue: true,
    }),
    inputs,
  );
  useEffect(() => {
    let seen = 0;
    let loadedMs = 0;
    let restMs = 0;
    let isLoading = false;
    let wasConnected = true;
    const check = async (): Promise<void> => {
      if (!wasConnected && isConnected.peek()) query.isDue = true;
      wasConnected = isConnected.peek();
      const startMs = performance.now();
      const ageMs = startMs - loadedMs;
      const isStale = ageMs >= everyMs || (isLive && revision.peek() > seen);
      if (isLoading || !(query.isDue || (isStale && ageMs >= restMs && isVisible.peek()))) return;
      isLoading = true;
      query.isDue = false;
      seen = revision.peek();
      try {
        query.data = await load();
        query.error = undefined;
      } catch (error) {
        query.error = error as Error;
      }
      isLoading = false;
      loadedMs = performance.now();
      restMs = REST_FACTOR * (loadedMs - startMs);
      redraw({});
    };
    void check();
    const timer = setInterval(() => void check(), CHECK_MS);
    return () => clearInterval(timer);
  }, [query]);
  return { data: query.data, error: query.error, reload: () => void (query.isDue = true) };
}

/** Something that follows a watch. Its `version` changes when it has something new to show. */
export interface Watcher {
  readonly version: number;
  run(signal: AbortSignal): Promise<void>;
}

/** Runs `watcher` while the page can use it, and returns whether it runs. */
export function useWatch(watcher: Watcher, isPaused = false): boolean {
  const [, redraw] = useState({});
  // A hidden tab gives its connection back, because all tabs together have only six.
  const isActive = !isPaused && isVisible.value && isConnected.value;
  useEffect(() => {
    if (!isActive) return undefined;
    const controller = new AbortController();
    let drawn = -1;
    void watcher.run(controller.signal);
    const timer = setInterval(() => {
      if (drawn !== watcher.version) redraw({});
      drawn = watcher.version;
    }, REDRAW_MS);
    return () => {
      controller.abort();
      clearInterval(timer);
    };
  }, [watcher, isActive]);
  return isActive;
}

export interface Action {
  readonly isBusy: boolean;
  readonly error: Error | undefined;
  /** Does nothing while earlier work is running. */
  run(work: () => Promise<unknown>): void;
}

/** The state of something that the user started. */
export function useAction(): Action {
  const [state, setState] = useState<{ error?: Error }>({});
  const isBusy = useRef(false);
  const finish = (outcome: { error?: Error }): void => {
    isBusy.current = false;
    setState(outcome);
  };
  const run = (work: () => Promise<unknown>): void => {
    if (isBusy.current) return;
    isBusy.current = true;
    setState({});
    work().then(
      () => finish({}),
      (error: Error) => finish({ error }),
    );
  };
  return { isBusy: isBusy.current, error: state.error, run };
}

/**
 * As the `ref` of an input, focuses it when it appears. Browsers ignore the attribute `autofocus`
 * once anything on the page has had the focus.
 */
export function focusOnMount(input: HTMLInputElement | null): void {
  input?.focus();
}
