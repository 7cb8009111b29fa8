/**
 * Deleted keys. Only a watch reports them. It does not say when it has read all of the history, so
 * these views say what was found so far, and never that there is nothing.
 */
import { useEffect, useState } from "preact/hooks";
import { isConnected, isVisible } from "../api/cluster.ts";
import { Code, hasCode } from "../api/gateway.ts";
import { decodeKv, type Kv } from "../api/kv.ts";
import { keepWatching, watch, type WatchEvent } from "../api/watch.ts";
import { covers, type KeyRange, singleKey } from "../lib/bytes.ts";
import { t } from "../lib/i18n.ts";
import { KeyLink, Table, Unavailable } from "../ui/parts.tsx";
import { UndoDeletion } from "./undo.tsx";

/** As many rows as a browser draws without delay. */
const FIRST_ROWS = 200;
/** One revision fills at most this share of the rows, so that it hides no older deletion. */
const REVISION_SHARE = 0.1;

export interface Deletions {
  /** Newest first. Only `key` and `modRevision` are set. */
  readonly newest: readonly Kv[];
  readonly count: number;
  /** The revision at which the history begins. */
  readonly since: number;
  readonly error?: Error;
}

const NONE: Deletions = { newest: [], count: 0, since: 1 };

/** The deletions in `ranges` since the last compaction. A hidden tab gives its connection back. */
export function useDeletions(ranges: readonly KeyRange[], rowsMax = FIRST_ROWS): Deletions {
  const [found, setFound] = useState(NONE);
  const isActive = isVisible.value && isConnected.value && ranges.length > 0;
  useEffect(() => {
    if (!isActive) return undefined;
    const stop = new AbortController();
    const next = new Map(ranges.map(({ start }) => [start, 1]));
    const add = (events: readonly WatchEvent[]): void =>
      setFound(({ newest, count, since }) => ({
        newest: [...events.map(({ kv }) => decodeKv(kv)), ...newest]
          .sort((a, b) => b.modRevision - a.modRevision)
          .filter(
            (kv, at, all) => all[at - rowsMax * REVISION_SHARE]?.modRevision !== kv.modRevision,
          )
          .slice(0, rowsMax),
        count: count + events.length,
        since,
      }));
    const onError = (error: Error): void => {
      if (!hasCode(error, Code.range)) return setFound((now) => ({ ...now, error }));
      const since = Math.max(...next.values());
      for (const { start } of ranges) next.set(start, since);
      setFound({ ...NONE, since });
    };
    setFound(NONE);
    void keepWatching(stop.signal, () => watch(ranges, next, stop.signal, add, ["NOPUT"]), onError);
    return () => stop.abort();
  }, [JSON.stringify(ranges), isActive, rowsMax]);
  return found;
}

export function DeletionCount({ newest, count, since, error }: Deletions) {
  if (error !== undefined) return <Unavailable error={error} />;
  return (
    <p class="muted">
      {t("{count|deletion|deletions} found so far. The history begins at revision {since}.", {
        count,
        since: String(since),
      })}{" "}
      {count > newest.length && t("Only {count} are listed.", { count: newest.length })}
    </p>
  );
}

export function DeletedKeys({ ranges }: { ranges: readonly KeyRange[] }) {
  const [chosen, setChosen] = useState<Kv | null>(null);
  const [rowsMax, setRowsMax] = useState(FIRST_ROWS);
  const deletions = useDeletions(chosen === null ? ranges : [], rowsMax);
  if (chosen !== null) {
    const keys = ranges.find((each) => covers([each], singleKey(chosen.key)))!;
    return (
      <UndoDeletion keys={keys} deletedAt={chosen.modRevision} onClose={() => setChosen(null)} />
    );
  }
  return (
    <>
      <DeletionCount {...deletions} />
      {deletions.count > 0 && (
        <Table head={[t("Key"), t("Deleted at revision"), ""]}>
          {deletions.newest.map((kv) => (
            <tr>
              <td>
                <KeyLink name={kv.key} />
              </td>
              <td>{kv.modRevision}</td>
              <td class="right">
                <button class="quiet" onClick={() => setChosen(kv)}>
                  {t("Undo the deletion")}
                </button>
              </td>
            </tr>
          ))}
        </Table>
      )}
      {deletions.count > deletions.newest.length && (
        <button class="quiet more" onClick={() => setRowsMax(5 * rowsMax)}>
          {t("Show more")}
        </button>
      )}
    </>
  );
}
