import { useEffect, useMemo, useState } from "preact/hooks";
import { kubernetesObject } from "../../../src/programs/keyspace/kubernetes.ts";
import { readableRanges } from "../api/auth.ts";
import { isConnected, isVisible } from "../api/cluster.ts";
import { ApiError, Code, type Header, hasCode, stream } from "../api/gateway.ts";
import { decodeKv, type WireKv, wireRange } from "../api/kv.ts";
import { Disclosure, Value } from "../keys/value.tsx";
import { type Bytes, intersect, prefixRange, unescaped } from "../lib/bytes.ts";
import { t, timeOfDay } from "../lib/i18n.ts";
import { param } from "../lib/route.ts";
import {
  Badge,
  Card,
  Empty,
  KeyLink,
  Notice,
  Page,
  Search,
  shortened,
  Table,
  Unavailable,
} from "../ui/parts.tsx";

const EVENTS_MAX = 200;
const PREVIEW_BYTES = 160;
const REDRAW_MS = 200;
const RETRY_MS = 1000;

interface WatchResponse {
  readonly header: Header;
  readonly watch_id?: string;
  readonly created?: boolean;
  readonly canceled?: boolean;
  readonly cancel_reason?: string;
  readonly compact_revision?: string;
  readonly events?: readonly { readonly type?: "DELETE"; readonly kv: WireKv }[];
}

/** The newest events of a prefix. After a pause or a lost connection, it resumes without a gap. */
class Feed {
  /** Newest first. */
  events: {
    id: number;
    timeMs: number;
    kind: "Created" | "Updated" | "Deleted";
    key: Bytes;
    revision: number;
    preview: ReturnType<typeof previewOf>;
  }[] = [];
  count = 0;
  isLive = false;
  hasGap = false;
  error: Error | null = null;
  /** The next revision of each readable range, by its start. */
  readonly #next = new Map<Bytes, number>();
  readonly #prefix: Bytes;

  constructor(prefix: Bytes) {
    this.#prefix = prefix;
  }

  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      try {
        await this.#watch(signal);
      } catch (error) {
        const isTransient = [Code.network, Code.unavailable, Code.range].some((code) =>
          hasCode(error, code),
        );
        if (!isTransient) return void (this.error = error as Error);
      } finally {
        this.isLive = false;
      }
      await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
    }
  }

  /** All ranges share one stream, and so one connection. */
  async #watch(signal: AbortSignal): Promise<void> {
    const ranges = intersect(prefixRange(this.#prefix), await readableRanges());
    if (ranges.length === 0) throw new ApiError(Code.denied, "permission denied");
    const requests = ranges.map((keys, at) => ({
      create_request: {
        ...wireRange(keys),
        watch_id: at + 1,
        start_revision: this.#next.get(keys.start),
      },
    }));
    await stream<WatchResponse>("watch", requests, signal, (response) =>
      this.#receive(ranges[Number(response.watch_id) - 1]?.start ?? "", response),
    );
  }

  #receive(start: Bytes, response: WatchResponse): void {
    const { header, events = [], cancel_reason: reason = "" } = response;
    if (response.compact_revision !== undefined) {
      this.hasGap = true;
      this.#next.set(start, Number(response.compact_revision));
      throw new ApiError(Code.range, "compacted");
    }
    if (response.canceled)
      throw new ApiError(/permission denied/.test(reason) ? Code.denied : 0, reason);
    if (response.created && !this.#next.has(start))
      this.#next.set(start, Number(header.revision) + 1);
    [this.isLive, this.error] = [true, null];
    this.count += events.length;
    const fresh = events
      .slice(-EVENTS_MAX)
      .reverse()
      .map(({ type, kv }, at) => {
        const { key, value, version, modRevision: revision } = decodeKv(kv);
        const kind =
          type === "DELETE"
            ? ("Deleted" as const)
            : version === 1
              ? ("Created" as const)
              : ("Updated" as const);
        return {
          id: this.count - at,
          timeMs: Date.now(),
          kind,
          key,
          revision,
          preview: previewOf(value),
        };
      });
    if (fresh.length > 0) this.#next.set(start, fresh[0]!.revision + 1);
    this.events = [...fresh, ...this.events].slice(0, EVENTS_MAX);
  }
}

/** The start of a value, or the name of a Kubernetes object that opens to its YAML. */
function previewOf(value: Bytes) {
  const object = kubernetesObject(value);
  if (object === null) return shortened(value, PREVIEW_BYTES);
  return (
    <Disclosure summary={`${object.kind} ${object.name}`.slice(0, PREVIEW_BYTES)}>
      <Value value={value} />
    </Disclosure>
  );
}

function Events({ events, error }: Pick<Feed, "events" | "error">) {
  if (error !== null) return <Unavailable error={error} />;
  if (events.length === 0) {
    return (
      <Empty icon="watch" title={t("Waiting for events")}>
        {t("Changes of keys appear here as they happen.")}
      </Empty>
    );
  }
  return (
    <Table head={[t("Received"), t("Revision"), t("Event"), t("Key"), t("Value")]}>
      {events.map(({ id, timeMs, revision, kind, key, preview }) => (
        <tr key={id}>
          <td class="muted">{timeOfDay(timeMs)}</td>
          <td>{revision}</td>
          <td>
            <Badge tone={({ Created: "good", Updated: "accent", Deleted: "bad" } as const)[kind]}>
              {t(kind)}
            </Badge>
          </td>
          <td>
            <KeyLink name={key} />
          </td>
          <td class={typeof preview === "string" ? "mono clip" : ""}>{preview}</td>
        </tr>
      ))}
    </Table>
  );
}

export function Watch() {
  const prefix = unescaped(param("prefix"));
  const feed = useMemo(() => new Feed(prefix), [prefix]);
  const [isPaused, setPaused] = useState(false);
  const [, redraw] = useState("");
  // A hidden tab gives its connection back, because all tabs together have only six.
  const isActive = !isPaused && isVisible.value && isConnected.value;
  useEffect(() => {
    if (!isActive) return undefined;
    const controller = new AbortController();
    void feed.run(controller.signal);
    const timer = setInterval(
      () => redraw([prefix, feed.count, feed.isLive, feed.hasGap, feed.error].join()),
      REDRAW_MS,
    );
    return () => {
      controller.abort();
      clearInterval(timer);
    };
  }, [feed, isActive]);
  const isLive = isActive && feed.isLive;
  const tools = (
    <>
      <Badge tone={isLive ? "good" : "plain"}>
        {isLive ? t("Live") : isPaused ? t("Paused") : t("Not connected")}
      </Badge>
      <Search name="prefix" label={t("Search by prefix")} />
      <button onClick={() => setPaused(!isPaused)}>{isPaused ? t("Resume") : t("Pause")}</button>
    </>
  );
  const hint = t("{count|event|events} so far. The newest {max} are kept.", {
    count: feed.count,
    max: EVENTS_MAX,
  });
  return (
    <Page title={t("Watch")} hint={hint} tools={tools}>
      {feed.hasGap && (
        <Notice tone="warn" title={t("Some events were compacted before they could be shown")} />
      )}
      <Card>
        <Events events={feed.events} error={feed.error} />
      </Card>
    </Page>
  );
}
