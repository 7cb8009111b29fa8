// Answers `wait=true`. Events come from the shared history, so the caller's right is checked when
// the watch starts, and again before events are sent.

import { EtcdError, ops, type ResponseHeader } from "../../client/index.ts";
import type { HttpHeaders } from "../../platform/http.ts";
import { V2KeyError } from "./errors.ts";
import type { Exchange } from "../../edge/http/exchange.ts";
import { bytesOf, type EventHistory, type Watcher } from "./history.ts";
import { eventJson } from "./json.ts";
import type { KeyRequest } from "./key-request.ts";
import { isBelow, keyOf, type TreeEvent } from "./layout.ts";
import { hasCode } from "./snapshot.ts";
import type { Logins } from "./logins.ts";

/** A stream that falls further behind is ended. It can hold the whole history twice. */
const BACKLOG_MAX = 2000;

/** What a watch needs from its server. */
export interface WatchParts {
  readonly history: EventHistory;
  readonly logins: Logins;
  readonly headersOf: (header: ResponseHeader) => HttpHeaders;
  readonly wallMs: () => number;
  /** Called with the index of each event that is sent. */
  readonly observe: (index: number) => void;
}

/**
 * Resolves when the response is complete. As in etcd, a watch that cannot go on ends without an
 * event, and the client asks again. @throws KeyError, EtcdError before the response begins.
 */
export async function serveWatch(
  parts: WatchParts,
  exchange: Exchange,
  request: KeyRequest,
): Promise<void> {
  const { logins } = parts;
  const { path, recursive, waitIndex, stream } = request;
  const header = await checkRead(logins, exchange, path, {
    prefix: recursive,
    serializable: false,
  });
  const backlog = new Backlog(exchange, stream);
  const watcher: Watcher = {
    path,
    recursive,
    since: waitIndex || header.revision + 1,
    startIndex: header.revision,
    onEvent: (event) => backlog.push(event),
    onEnd: () => backlog.end(),
  };
  for (const event of parts.history.watch(watcher)) backlog.push(event);
  try {
    exchange.begin(200, parts.headersOf(header));
    do {
      const events = await backlog.take();
      if (events.length === 0) break;
      const isAllowedBy = async (serializable: boolean): Promise<boolean> => {
        const how = { prefix: recursive, serializable };
        return (await checkRead(logins, exchange, path, how)).revision >= events.at(-1)!.index;
      };
      // A member that lacks the events may have been wiped, and then lacks the users too.
      if (!(await isAllowedBy(true)) && !(await isAllowedBy(false))) break;
      for (const event of events) {
        const shown = isBelow(path, event.path)
          ? await ancestorEvent(logins, exchange, event)
          : event;
        parts.observe(event.index);
        await exchange.write(eventJson(shown, parts.wallMs()));
        exchange.charge(-bytesOf(event));
      }
    } while (stream);
  } catch (error) {
    if (!(error instanceof V2KeyError || error instanceof EtcdError)) throw error;
  } finally {
    parts.history.remove(watcher);
  }
}

/** The events that wait to be sent. Invariant: it never skips one; it ends instead. */
class Backlog {
  readonly #exchange: Exchange;
  readonly #isStream: boolean;
  #events: TreeEvent[] = [];
  #hasEnded: boolean;
  #wake: (() => void) | null = null;

  constructor(exchange: Exchange, isStream: boolean) {
    this.#exchange = exchange;
    this.#isStream = isStream;
    this.#hasEnded = exchange.signal.aborted;
    exchange.signal.addEventListener("abort", () => this.end());
  }

  push(event: TreeEvent): void {
    if (this.#hasEnded) return;
    if (!this.#exchange.tryCharge(bytesOf(event))) return this.end();
    if (this.#events.push(event) >= BACKLOG_MAX || !this.#isStream) this.#hasEnded = true;
    this.#wake?.();
  }

  end(): void {
    this.#hasEnded = true;
    this.#wake?.();
  }

  /** Waits for events. Returns none after the end. */
  async take(): Promise<readonly TreeEvent[]> {
    if (this.#events.length === 0 && !this.#hasEnded) {
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
    return this.#events.splice(0);
  }
}

/** The cluster checks the right to the branch that does not run, and reads nothing. */
export async function checkRead(
  logins: Logins,
  exchange: Exchange,
  path: string,
  how: { readonly prefix: boolean; readonly serializable: boolean },
): Promise<ResponseHeader> {
  const parts = { failure: [ops.get(keyOf(path), how)] };
  return (await logins.run(exchange, ({ client, options }) => client.kv.runTxn(parts, options)))
    .header;
}

/** A user who may not read a removed directory learns only that it was removed. */
function ancestorEvent(logins: Logins, exchange: Exchange, event: TreeEvent): Promise<TreeEvent> {
  return logins.run(exchange, async ({ client, options }) => {
    try {
      await client.kv.range(keyOf(event.path), { ...options, serializable: true, countOnly: true });
      return event;
    } catch (error) {
      if (hasCode(error, "PermissionDenied")) return { ...event, previous: null };
      throw error;
    }
  });
}
