import { useState } from "preact/hooks";
import { Code, hasCode } from "../api/gateway.ts";
import { get, type Kv } from "../api/kv.ts";
import type { Bytes } from "../lib/bytes.ts";
import { size, t } from "../lib/i18n.ts";
import { useQuery } from "../ui/hooks.ts";
import { Loaded, Table } from "../ui/parts.tsx";
import { Diff } from "./value.tsx";

/** Each version takes a call, and may have a megabyte. */
const PAGE_VERSIONS = 10;

/** Newest first. The version before another is the one at the revision before its write. */
async function versionsOf(newest: Kv, count: number) {
  const versions = [newest];
  for (let last = newest; last.version > 1 && versions.length < count; versions.push(last)) {
    try {
      last = (await get(last.key, last.modRevision - 1))!;
    } catch (error) {
      if (hasCode(error, Code.range)) return { versions, isCompacted: true };
      throw error;
    }
  }
  return { versions, isCompacted: false };
}

/** The versions up to `newest`, and the difference between any two of them. */
export function History(props: { newest: Kv; current: Kv; onRestore: (value: Bytes) => void }) {
  const [count, setCount] = useState(PAGE_VERSIONS);
  const [pair, setPair] = useState({ from: 1, to: 0 });
  const query = useQuery(() => versionsOf(props.newest, count), [count]);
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
  return (
    <Loaded query={query}>
      {({ versions, isCompacted }) => (
        <div class="stack">
          {versions.length > 1 && (
            <Diff before={versions[pair.from]!.value} after={versions[pair.to]!.value} />
          )}
          <Table head={[t("From"), t("To"), t("Version"), t("Revision"), t("Size"), ""]}>
            {versions.map(({ version, modRevision, value }, at) => (
              <tr>
                {radio("from", at, t("From version {version}", { version }))}
                {radio("to", at, t("To version {version}", { version }))}
                <td>{version}</td>
                <td>{modRevision}</td>
                <td>{size(value.length)}</td>
                <td class="right">
                  {modRevision !== props.current.modRevision && (
                    <button class="quiet" onClick={() => props.onRestore(value)}>
                      {t("Restore")}
                    </button>
                  )}
                </td>
              </tr>
            ))}
          </Table>
          {isCompacted && <p class="muted">{t("Older versions were removed by compaction.")}</p>}
          {!isCompacted && versions.at(-1)!.version > 1 && (
            <button onClick={() => setCount(count + PAGE_VERSIONS)}>{t("Show more")}</button>
          )}
        </div>
      )}
    </Loaded>
  );
}
