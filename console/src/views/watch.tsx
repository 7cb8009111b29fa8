import { useMemo, useState } from "preact/hooks";
import { holdsSecret, undisguisedObject } from "../../../src/kubernetes/recognize.ts";
import { readableParts, readableRanges } from "../api/auth.ts";
import { Code, hasCode } from "../api/gateway.ts";
import { decodeKv } from "../api/kv.ts";
import { keepWatching, watch, type WatchEvent } from "../api/watch.ts";
import { Disclosure, Value } from "../keys/value.tsx";
import { type ByteString, prefixRange, unescaped } from "../lib/bytes.ts";
import { t, timeOfDay } from "../lib/i18n.ts";
import { param } from "../lib/route.ts";
import { useWatch } from "../ui/hooks.ts";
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

/** The newest events of a prefix. After a lost connection, it resumes without a gap. */
class Feed {
  /** Newest first. */
  events: {
    id: number;
    timeMs: number;
    kind: "Created" | "Updated" | "Deleted";
    key: ByteString;
    revision: number;
    preview: ReturnType<typeof previewOf>;
  }[] = [];
  count = 0;
  version = 0;
  isLive = false;
  hasGap = false;
  error: Error | null = null;
  /** The next revision of each readable range, by its start. */
  readonly #next = new Map<ByteString, number>();
  readonly #prefix: ByteString;

  constructor(prefix: ByteString) {
    this.#prefix = prefix;
  }

  run(signal: AbortSignal): Promise<void> {
    const attempt = async (): Promise<void> => {
      this.isLive = false;
      const ranges = readableParts(prefixRange(this.#prefix), await readableRanges());
      await watch(ranges, this.#next, signal, (events) => this.#receive(events));
    };
    return keepWatching(signal, attempt, (error) => {
      if (hasCode(error, Code.range)) this.hasGap = true;
      else this.error = error;
      this.isLive = false;
      this.version += 1;
    });
  }

  #receive(events: readonly WatchEvent[]): void {
    this.version += 1;
    this.isLive = true;
    this.error = null;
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
          preview: previewOf(key, value),
        };
      });
    this.events = [...fresh, ...this.events].slice(0, EVENTS_MAX);
  }
}

/** The start of a value, or the name of a Kubernetes object that opens to its YAML. */
function previewOf(key: ByteString, value: ByteString) {
  const object = undisguisedObject(value, key);
  if (object === null && !holdsSecret(value, key)) return shortened(value, PREVIEW_BYTES);
  const name = object === null ? "Secret" : `${object.kind} ${object.name}`;
  return (
    <Disclosure summary={name.slice(0, PREVIEW_BYTES)}>
      <Value ofKey={key} value={value} />
    </Disclosure>
  );
}

function Events({ events, error }: Pick<Feed, "events" | "error">) {
  if (events.length === 0) {
    if (error !== null) return null;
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
  // A pause only freezes the table. A watch that ended could not resume past a compaction.
  const [frozen, setFrozen] = useState<Pick<Feed, "events"> & { feed: Feed }>();
  const isPaused = frozen?.feed === feed;
  const isLive = useWatch(feed) && feed.isLive && !isPaused;
  const toggle = () => setFrozen(isPaused ? undefined : { feed, events: feed.events });
  const tools = (
    <>
      <Badge tone={isLive ? "good" : "plain"}>
        {isLive ? t("Live") : isPaused ? t("Paused") : t("Not connected")}
      </Badge>
      <Search name="prefix" label={t("Search by prefix")} />
      <button onClick={toggle}>{isPaused ? t("Resume") : t("Pause")}</button>
    </>
  );
  const hint = t("{count|event|events} so far. The newest {max} are kept.", {
    count: feed.count,
    max: EVENTS_MAX,
  });
  return (
    <Page title={t("Watch")} hint={hint} tools={tools}>
      {feed.hasGap && (
        <Notice tone="warn" title={t("Some events may be missing")}>
          {t("The watch was interrupted, and the history since its last event has been compacted.")}
        </Notice>
      )}
      <Card>
        {feed.error && <Unavailable error={feed.error} />}
        <Events events={isPaused ? frozen.events : feed.events} error={feed.error} />
      </Card>
    </Page>
  );
}
