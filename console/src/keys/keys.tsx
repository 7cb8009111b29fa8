import { useEffect, useMemo, useState } from "preact/hooks";
import { readableRanges } from "../api/auth.ts";
import { range } from "../api/kv.ts";
import { isReadOnly } from "../api/server.ts";
import { type ByteString, escaped, type KeyRange, unescaped } from "../lib/bytes.ts";
import { t } from "../lib/i18n.ts";
import { hasUnfinishedWork, mayLeave, param, setParams } from "../lib/route.ts";
import { useQuery } from "../ui/hooks.ts";
import { Loaded, Page, Search } from "../ui/parts.tsx";
import { KeyDetail, LazyEditor, PrefixDetail, rangesToRead } from "./detail.tsx";
import { SearchResults } from "./search.tsx";
import { importPrefix } from "./transfer.tsx";
import { type Child, KeyTree } from "./tree-model.ts";
import { Tree } from "./tree.tsx";

function newTree(prefix: ByteString, allowed: readonly KeyRange[], folder: ByteString): KeyTree {
  const tree = new KeyTree(prefix, rangesToRead(prefix, allowed), (keys, more) =>
    range(keys, { ...more, keys_only: true }),
  );
  tree.open.add(folder);
  return tree;
}

function select({ path, isFolder }: Pick<Child, "path" | "isFolder">): void {
  // The tabs of a prefix read much of the history, which a click in the tree must not start.
  const tab = param("tab") === "history" ? "history" : "";
  setParams({
    key: isFolder ? "" : escaped(path),
    folder: isFolder ? escaped(path) : "",
    tab,
    to: "",
  });
}

/** The panel follows a new search, unless it has unfinished work or a key that still matches. */
function selectionAfterSearch(prefix: string): Record<string, string> {
  const isKept = hasUnfinishedWork() || (param("key") !== "" && param("key").startsWith(prefix));
  return isKept ? {} : { key: "", folder: "", tab: "", to: "" };
}

function FindField() {
  return (
    <div class="tools find">
      <Search name="find" label={t("Find any part of a key")} />
      <label>
        <input
          type="checkbox"
          checked={param("in") === "values"}
          onChange={(event) =>
            setParams({ in: event.currentTarget.checked ? "values" : "" }, "replace")
          }
        />{" "}
        {t("In values too")}
      </label>
    </div>
  );
}

function Browser({ allowed }: { allowed: readonly KeyRange[] }) {
  const [prefix, key, folder] = ["prefix", "key", "folder"].map((name) => unescaped(param(name)));
  const tree = useMemo(() => newTree(prefix, allowed, folder), [prefix, allowed]);
  const [isCreating, setCreating] = useState(false);
  useEffect(() => setCreating(false), [key, folder]);
  const here = key.slice(0, key.lastIndexOf("/") + 1) || folder || prefix;
  const onCreated = (path: ByteString | null): void => {
    setCreating(false);
    if (path !== null) select({ path, isFolder: false });
  };
  const tools = (
    <>
      <button disabled={isReadOnly.value} onClick={() => importPrefix(here)}>
        {t("Import")}
      </button>
      <button
        class="primary"
        disabled={isReadOnly.value}
        onClick={() => setCreating(isCreating || mayLeave())}
      >
        {t("New key")}
      </button>
    </>
  );
  const selected = { path: key || folder, isFolder: key === "" };
  return (
    <Page title={t("Keys")} tools={tools}>
      <div class="split">
        <section class="card">
          <Search name="prefix" label={t("Search by prefix")} otherParams={selectionAfterSearch} />
          <FindField />
          {param("find") === "" ? (
            <Tree tree={tree} selected={selected} onSelect={select} />
          ) : (
            <SearchResults
              ranges={rangesToRead(prefix, allowed)}
              text={unescaped(param("find"))}
              inValues={param("in") === "values"}
              selected={key}
              onSelect={(path) => select({ path, isFolder: false })}
            />
          )}
        </section>
        <section class="card detail">
          {isCreating ? (
            <>
              <h2>{t("New key")}</h2>
              <LazyEditor edit={{ base: null, key: here, value: "" }} onDone={onCreated} />
            </>
          ) : key === "" ? (
            <PrefixDetail prefix={folder || prefix} allowed={allowed} />
          ) : (
            <KeyDetail key={key} name={key} />
          )}
        </section>
      </div>
    </Page>
  );
}

export function Keys() {
  return (
    <Loaded query={useQuery(readableRanges, [])}>
      {(allowed) => <Browser allowed={allowed} />}
    </Loaded>
  );
}
