/** What the views of locks and of services share. Both show ordinary keys of a certain form. */
import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import { type FoundKeys, KeyFinder, type KeyKind } from "../api/key-finder.ts";
import { covers, prefixRange, unescaped } from "../lib/bytes.ts";
import { hexId, t } from "../lib/i18n.ts";
import { link, param } from "../lib/route.ts";
import { useWatch } from "../ui/hooks.ts";
import { Card, Loaded, Notice, Page, Search } from "../ui/parts.tsx";

/** More cards would make each change slow to draw. */
const PAGE_CARDS = 500;

export function LeaseLink({ id }: { id: string | null }) {
  if (id === null) return <>–</>;
  return (
    <a class="mono" href={link("leases", { id: hexId(id) })}>
      {hexId(id)}
    </a>
  );
}

/** Invariant: `empty` is shown only if every key below the prefix was examined. */
export function FoundKeysPage(props: {
  title: string;
  hint: string;
  kind: KeyKind;
  empty: ComponentChildren;
  cards: (found: FoundKeys) => ComponentChildren[];
}) {
  const prefix = unescaped(param("prefix"));
  const finder = useMemo(() => new KeyFinder(prefix, props.kind), [prefix]);
  const [shown, setShown] = useState(PAGE_CARDS);
  useWatch(finder);
  const list = (found: FoundKeys) => {
    const cards = props.cards(found);
    const isRestricted = !covers(found.ranges, prefixRange(prefix));
    return (
      <>
        {isRestricted && (
          <Notice tone="warn" title={t("Permission denied for some keys")}>
            {t("Only the keys that you may read were searched. Found there: {count}.", {
              count: cards.length,
            })}
          </Notice>
        )}
        {found.isPartial && (
          <Notice tone="warn" title={t("This list may be incomplete")}>
            {t("There are too many keys to read them all. Search for a longer prefix.")}
          </Notice>
        )}
        {cards.length === 0 && !isRestricted && !found.isPartial && <Card>{props.empty}</Card>}
        {cards.slice(0, shown)}
        {cards.length > shown && (
          <button onClick={() => setShown(shown + PAGE_CARDS)}>{t("Show more")}</button>
        )}
      </>
    );
  };
  const tools = <Search name="prefix" label={t("Search by prefix")} />;
  return (
    <Page title={props.title} hint={props.hint} tools={tools}>
      <Loaded query={{ data: finder.data, error: finder.error }}>{list}</Loaded>
    </Page>
  );
}
