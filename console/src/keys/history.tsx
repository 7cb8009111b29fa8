import { useState } from "preact/hooks";
import { Code, hasCode } from "../api/gateway.ts";
import { get, type Kv } from "../api/kv.ts";
import { server } from "../api/server.ts";
import { type ByteString, singleKey } from "../lib/bytes.ts";
import { size, t } from "../lib/i18n.ts";
import { useQuery } from "../ui/hooks.ts";
import { Badge, Loaded, Table } from "../ui/parts.tsx";
import { ChangeTime } from "./change-time.tsx";
import { DeletionCount, useDeletions } from "./deleted.tsx";
import { Diff, Value } from "./value.tsx";

/** Each version takes a call, and may have a megabyte. */
const PAGE_VERSIONS = 10;

interface Version extends Kv {
  /** The revision that deleted this version. */
  readonly deletedAt?: number | undefined;
}

interface HistoryOptions {
  readonly name: ByteString;
  /** Null if the key does not exist. */
  readonly current: Kv | null;
  readonly onRestore: (version: Kv) => void;
  readonly onUndelete: (deletedAt: number) => void;
}

/** Newest first. A version is read at the revision before the write or deletion that ended it. */
async function versionsOf(
  name: ByteString,
  newest: Kv | null,
  deletions: readonly Kv[],
  count: number,
) {
  const versions: Version[] = newest === null ? [] : [newest];
  for (;;) {
    const { version = 1, modRevision = Infinity } = versions.at(-1) ?? {};
    const deletion =
      version > 1 ? undefined : deletions.find((each) => each.modRevision < modRevision);
    if (version === 1 && deletion === undefined) return { versions, end: "created" };
    if (versions.length >= count) return { versions, end: "more" };
    try {
      const kv = await get(name, (deletion?.modRevision ?? modRevision) - 1);
      if (kv === null) return { versions, end: "created" };
      versions.push({ ...kv, deletedAt: deletion?.modRevision });
    } catch (error) {
      if (hasCode(error, Code.range)) return { versions, end: "compacted" };
      throw error;
    }
  }
}

function Versions({
  versions,
  current,
  onRestore,
}: HistoryOptions & { versions: readonly Version[] }) {
  const [pair, setPair] = useState({ from: Math.min(1, versions.length - 1), to: 0 });
  const radio = (side: "from" | "to", at: number, label: string) => (
    <td>
      <input
        type="radio"
        name={side}
        aria-label={label}
        checked={pair[side] === at}
        onChange={() => setPair({ ...pair, [side]: at })}
      />
    </td>
  );
  const hasTimes = server.value?.hasTimes === true;
  const timeHead = hasTimes ? [t("Time")] : [];
  const before = versions[pair.from]!.value;
  const { key, value: after } = versions[pair.to]!;
  return (
    <>
      {pair.from === pair.to ? (
        <Value ofKey={key} value={after} />
      ) : (
        <Diff ofKey={key} before={before} after={after} />
      )}
      <Table head={[t("From"), t("To"), t("Version"), t("Revision"), ...timeHead, t("Size"), ""]}>
        {versions.map((kv, at) => (
          <tr>
            {radio("from", at, t("From version {version}", { version: kv.version }))}
            {radio("to", at, t("To version {version}", { version: kv.version }))}
            <td>{kv.version}</td>
            <td>
              {kv.modRevision}{" "}
              {kv.deletedAt && (
                <Badge tone="bad">
                  {t("Deleted at {revision}", { revision: String(kv.deletedAt) })}
                </Badge>
              )}
            </td>
            {hasTimes && (
              <td>
                <ChangeTime kv={kv} />
                {kv.deletedAt && (
                  <div>
                    {t("Deleted at {revision}", { revision: String(kv.deletedAt) })}:{" "}
                    <ChangeTime kv={{ key: kv.key, value: "", modRevision: kv.deletedAt }} />
                  </div>
                )}
              </td>
            )}
            <td class="nowrap">{size(kv.value.length)}</td>
            <td class="right">
              {kv.modRevision !== current?.modRevision && (
                <button class="quiet" onClick={() => onRestore(kv)}>
                  {t("Restore this version")}
                </button>
              )}
            </td>
          </tr>
        ))}
      </Table>
    </>
  );
}

/** The list stays as it was opened, so that a busy key does not move it under the pointer. */
export function History(props: HistoryOptions) {
  const { name, current } = props;
  const [newest, setNewest] = useState(current);
  const [count, setCount] = useState(PAGE_VERSIONS);
  // To find deletions, the member reads all of its history.
  const [wantsDeleted, setWantsDeleted] = useState(current === null);
  const deletions = useDeletions(wantsDeleted ? [singleKey(name)] : []);
  const load = () => versionsOf(name, newest, deletions.newest, count);
  return (
    <Loaded query={useQuery(load, [newest, deletions.count, count])}>
      {({ versions, end }) => (
        <div class="stack">
          {newest?.modRevision !== current?.modRevision && (
            <button onClick={() => setNewest(current)}>{t("Show newer versions")}</button>
          )}
          {current === null && versions[0]?.deletedAt !== undefined && (
            <div class="tools">
              <button class="primary" onClick={() => props.onUndelete(versions[0]!.deletedAt!)}>
                {t("Undo the deletion")}
              </button>
            </div>
          )}
          {versions.length > 0 && <Versions key={versions} {...props} versions={versions} />}
          {end === "compacted" && (
            <p class="muted">{t("Older versions were removed by compaction.")}</p>
          )}
          {end === "more" && (
            <button onClick={() => setCount(count + PAGE_VERSIONS)}>{t("Show more")}</button>
          )}
          {end === "created" && !wantsDeleted && (
            <button onClick={() => setWantsDeleted(true)}>{t("Look for deleted versions")}</button>
          )}
          {wantsDeleted && <DeletionCount {...deletions} />}
        </div>
      )}
    </Loaded>
  );
}
