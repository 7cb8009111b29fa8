/** Search in keys and values. The API has no such call, so the browser reads the keys. */
import { useEffect, useMemo, useState } from "preact/hooks";
import { revision } from "../api/gateway.ts";
import type { Kv } from "../api/kv.ts";
import { type ByteString, type KeyRange } from "../lib/bytes.ts";
import { t } from "../lib/i18n.ts";
import { Outdated, shortened, Unavailable } from "../ui/parts.tsx";
import { scan } from "./gateway-store.ts";

/** A search pauses at the first of these limits, to bound its load on the member and the page. */
const ROUND_MAX = { keys: 100_000, bytes: 32 * 2 ** 20, matches: 200 };
const REDRAW_MS = 200;

interface SearchOptions {
  readonly ranges: readonly KeyRange[];
  readonly text: ByteString;
  readonly inValues: boolean;
}

/** Ignores the case of ASCII letters only, because other bytes are parts of UTF-8 sequences. */
function folded(bytes: ByteString): ByteString {
  return bytes.replace(/[A-Z]+/g, (letters) => letters.toLowerCase());
}

/** Each page is read at the newest revision, so a compaction cannot end a paused search. */
async function* scanAll({ ranges, inValues }: SearchOptions): AsyncGenerator<Kv> {
  for (const keys of ranges) yield* scan(keys, 0, !inValues);
}

class KeySearch {
  readonly matches: ByteString[] = [];
  readonly startRevision = revision.peek();
  searched = 0;
  state: "running" | "paused" | "complete" | Error = "running";
  readonly #keys: AsyncGenerator<Kv>;
  readonly #text: ByteString;

  constructor(options: SearchOptions) {
    this.#keys = scanAll(options);
    this.#text = folded(options.text);
  }

  /** Continues up to the limits of one round. */
  async run(): Promise<void> {
    const left = { ...ROUND_MAX };
    this.state = "running";
    try {
      while (this.state === "running") {
        const next = await this.#keys.next();
        if (next.done) break;
        const { key, value } = next.value;
        if (folded(key).includes(this.#text) || folded(value).includes(this.#text)) {
          this.matches.push(key);
          left.matches--;
        }
        this.searched++;
        left.keys--;
        left.bytes -= key.length + value.length;
        if (Math.min(left.keys, left.bytes, left.matches) <= 0) this.pause();
      }
      if (this.state === "running") this.state = "complete";
    } catch (error) {
      this.state = error as Error;
    }
  }

  pause(): void {
    if (this.state === "running") this.state = "paused";
  }
}

/** Lists only the keys that match. An excerpt of a value could show a Secret. */
export function SearchResults(
  props: SearchOptions & { selected: ByteString; onSelect: (key: ByteString) => void },
) {
  const [attempt, setAttempt] = useState(0);
  const search = useMemo(
    () => new KeySearch(props),
    [props.text, props.inValues, JSON.stringify(props.ranges), attempt],
  );
  const [, redraw] = useState("");
  useEffect(() => {
    redraw("");
    void search.run();
    const timer = setInterval(() => redraw([search.searched, search.state].join()), REDRAW_MS);
    return () => {
      search.pause();
      clearInterval(timer);
    };
  }, [search]);
  const { state, matches, searched } = search;
  if (state instanceof Error) return <Unavailable error={state} />;
  const counts = { count: matches.length, searched };
  return (
    <>
      <div class="tools">
        <small class="muted grow" role="status">
          {state === "complete"
            ? t("{count|match|matches} in {searched|key|keys}", counts)
            : t("{count|match|matches} in the first {searched|key|keys}", counts)}
        </small>
        <Outdated since={search.startRevision} />
        {state !== "running" && (
          <button onClick={() => setAttempt(attempt + 1)}>{t("Refresh")}</button>
        )}
        {state === "running" && <button onClick={() => search.pause()}>{t("Stop")}</button>}
        {state === "paused" && <button onClick={() => void search.run()}>{t("Continue")}</button>}
      </div>
      <div class="matches">
        {matches.map((key) => (
          <button
            class="quiet"
            aria-pressed={key === props.selected}
            onClick={() => props.onSelect(key)}
          >
            <span class="mono">{shortened(key)}</span>
          </button>
        ))}
      </div>
    </>
  );
}
