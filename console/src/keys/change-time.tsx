import { consoleRoute } from "../api/gateway.ts";
import type { Kv } from "../api/kv.ts";
import { language, t } from "../lib/i18n.ts";
import { useQuery } from "../ui/hooks.ts";

/** `latestMs` is the time of the change only if `isLive`. Otherwise both times are bounds. */
interface Bounds {
  readonly earliestMs: number;
  readonly latestMs: number;
  readonly isLive: boolean;
}

function textOf({ earliestMs, latestMs, isLive }: Bounds): string {
  const shown = (timeMs: number): string => new Date(timeMs).toLocaleString(language.value);
  if (isLive) return shown(latestMs);
  const to = shown(Math.ceil(latestMs / 1000) * 1000);
  return t("Between {from} and {to}", { from: shown(earliestMs), to });
}

/** The time of a change, from the backup of `skeinctl console --from`. */
export function ChangeTime({ kv }: { kv: Pick<Kv, "key" | "value" | "modRevision"> }) {
  const load = () => {
    const change = { revision: kv.modRevision, key: btoa(kv.key), value: btoa(kv.value) };
    return consoleRoute<Bounds | null>("time", "POST", JSON.stringify(change));
  };
  const { data, error } = useQuery(load, [kv.key, kv.modRevision]);
  if (data) return <span>{textOf(data)}</span>;
  return <span class="muted">{error?.message ?? (data === null ? t("Not recorded") : "…")}</span>;
}
