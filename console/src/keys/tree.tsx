/** Draws only the rows of the key tree that are in view. */
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { revision } from "../api/gateway.ts";
import type { ByteString } from "../lib/bytes.ts";
import { number, t } from "../lib/i18n.ts";
import { useQuery } from "../ui/hooks.ts";
import { Icon } from "../ui/icon.tsx";
import { Empty, Loaded, shortened } from "../ui/parts.tsx";
import type { Child, KeyTree, Row } from "./tree-model.ts";

/** The height of `.row` in the style sheet. */
const ROW_PX = 28;
const INDENT_PX = 16;
/** Rows above and below the visible ones, so that fast scrolling shows no gaps. */
const MARGIN_ROWS = 15;
/** The end of a long name stays in view. This is enough for the random suffix of a Pod's name. */
const NAME_END_CHARACTERS = 8;

interface TreeOptions {
  readonly tree: KeyTree;
  readonly selected: Pick<Child, "path" | "isFolder">;
  readonly onSelect: (child: Child) => void;
}

function inView(rows: readonly Row[], scrollPx: number): { first: number; shown: Row[] } {
  const count = Math.ceil(innerHeight / ROW_PX) + 2 * MARGIN_ROWS;
  const first = Math.max(
    0,
    Math.min(Math.floor(scrollPx / ROW_PX) - MARGIN_ROWS, rows.length - count),
  );
  return { first, shown: rows.slice(first, first + count) };
}

/** The row of `path`, or else the row whose page has to be loaded on the way to it. */
function rowToward(rows: readonly Row[], path: ByteString): number {
  return rows.findLastIndex(
    ({ prefix, from, child }) => path.startsWith(prefix) && (child?.path ?? from) <= path,
  );
}

export function Tree(options: TreeOptions) {
  const { tree, selected } = options;
  // `sought` is the selected path until its row is found, or until the user scrolls.
  const state = useMemo(
    () => ({ rows: tree.rows(), scrollPx: 0, sought: "", revealed: { at: 0 } }),
    [tree],
  );
  const [, redraw] = useState({});
  const update = (): void => {
    state.rows = tree.rows();
    redraw({});
  };
  useEffect(() => {
    const { path, isFolder } = selected;
    for (const { index } of (isFolder ? path.slice(0, -1) : path).matchAll(/\//g))
      tree.open.add(path.slice(0, index + 1));
    state.sought = path;
    update();
    query.reload();
    return () => (state.sought = "");
  }, [tree, selected.path, selected.isFolder]);
  const neededRows = (): Row[] => {
    const { shown } = inView(state.rows, state.scrollPx);
    const next = state.sought && state.rows[rowToward(state.rows, state.sought)];
    return next ? [...shown, next] : shown;
  };
  const query = useQuery(
    async () => {
      const wanted = revision.peek();
      while (await tree.step(neededRows(), wanted)) update();
      if (state.sought !== "") state.revealed = { at: rowToward(state.rows, state.sought) };
      state.sought = "";
      return true;
    },
    [tree],
    { isLive: true },
  );
  const toggle = (path: ByteString): void => {
    if (!tree.open.delete(path)) tree.open.add(path);
    update();
    query.reload();
  };
  const onScroll = (scrollPx: number): void => {
    state.scrollPx = scrollPx;
    state.sought = "";
    redraw({});
    query.reload();
  };
  const isEmpty = state.rows.length === 0;
  return (
    <Loaded query={{ ...query, data: state.rows[0]?.child === null ? undefined : true }}>
      {() =>
        isEmpty ? (
          <Empty icon="keys" title={t("No keys")}>
            {t("Create a key, or search for another prefix.")}
          </Empty>
        ) : (
          <Rows key={tree} {...options} {...state} toggle={toggle} onScroll={onScroll} />
        )
      }
    </Loaded>
  );
}

interface RowsOptions extends TreeOptions {
  readonly rows: readonly Row[];
  readonly scrollPx: number;
  /** A new object for each selection. `at` is -1 if it is outside the tree. */
  readonly revealed: { readonly at: number };
  readonly toggle: (path: ByteString) => void;
  readonly onScroll: (scrollPx: number) => void;
}

/** The row that a key of the keyboard moves to, as in the ARIA tree pattern. */
function movedTo(key: string, rows: readonly Row[], at: number): number | undefined {
  const pageRows = Math.floor(innerHeight / ROW_PX / 2);
  const parent = () =>
    rows.findLastIndex((row, index) => index < at && row.depth < rows[at]!.depth);
  if (key === "ArrowLeft") return rows[at]!.depth === 0 ? at : parent();
  const steps = { ArrowDown: 1, ArrowRight: 1, ArrowUp: -1, PageDown: pageRows, PageUp: -pageRows };
  const step = { ...steps, Home: -Infinity, End: Infinity }[key];
  return step === undefined ? undefined : Math.max(0, Math.min(rows.length - 1, at + step));
}

function Rows(options: RowsOptions) {
  const { tree, rows, scrollPx, revealed, toggle } = options;
  const element = useRef<HTMLDivElement>(null);
  const [cursor, setCursor] = useState(0);
  const active = Math.min(cursor, rows.length - 1);
  useEffect(() => {
    const box = element.current!;
    const lowest = (cursor + 2) * ROW_PX - box.clientHeight;
    box.scrollTop = Math.min(cursor * ROW_PX, Math.max(box.scrollTop, lowest));
  }, [cursor]);
  useEffect(() => {
    if (revealed.at >= 0) setCursor(revealed.at);
  }, [revealed]);
  const choose = (at: number): void => {
    const { child } = rows[at]!;
    setCursor(at);
    if (child?.isFolder) toggle(child.path);
    if (child) options.onSelect(child);
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    const { child } = rows[active]!;
    const target = movedTo(event.key, rows, active);
    const togglingKey = child && tree.open.has(child.path) ? "ArrowLeft" : "ArrowRight";
    if (event.key === "Enter" || event.key === " ") choose(active);
    else if (child?.isFolder && event.key === togglingKey) toggle(child.path);
    else if (target !== undefined) setCursor(target);
    else return;
    event.preventDefault();
  };
  const { first, shown } = inView(rows, scrollPx);
  return (
    <div
      ref={element}
      class="tree"
      role="tree"
      tabIndex={0}
      aria-label={t("Keys")}
      aria-activedescendant={shown[active - first] && `row-${active}`}
      onKeyDown={onKeyDown}
      onScroll={(event) => options.onScroll(event.currentTarget.scrollTop)}
    >
      <div style={{ height: `${rows.length * ROW_PX}px`, paddingTop: `${first * ROW_PX}px` }}>
        {shown.map((row, offset) => (
          <TreeRow {...options} row={row} at={first + offset} active={active} choose={choose} />
        ))}
      </div>
    </div>
  );
}

function Name({ text }: { text: string }) {
  const characters = Array.from(text);
  const end =
    characters.length > 2 * NAME_END_CHARACTERS ? characters.splice(-NAME_END_CHARACTERS) : [];
  return (
    <span class="mono grow name" title={text}>
      <span class="mono">{characters.join("")}</span>
      <span class="name-end">{end.join("")}</span>
    </span>
  );
}

function TreeRow(
  props: TreeOptions & { row: Row; at: number; active: number; choose: (at: number) => void },
) {
  const { child, depth, prefix } = props.row;
  const isOpen = child?.isFolder ? props.tree.open.has(child.path) : undefined;
  // A key that equals its folder's path has no name of its own.
  const name = child && (child.path.slice(depth === 0 ? 0 : prefix.length) || child.path);
  return (
    <div
      id={`row-${props.at}`}
      class={props.at === props.active ? "row active" : "row"}
      role="treeitem"
      aria-level={depth + 1}
      aria-expanded={isOpen}
      aria-selected={
        child?.path === props.selected.path && child.isFolder === props.selected.isFolder
      }
      style={{ paddingLeft: `${8 + depth * INDENT_PX}px` }}
      onClick={() => props.choose(props.at)}
    >
      <Icon name="chevron" />
      {child && <Icon name={child.isFolder ? "folder" : "file"} />}
      {name === null ? <span class="muted">{t("Loading…")}</span> : <Name text={shortened(name)} />}
      {child?.isFolder && <small class="muted">{number(child.count)}</small>}
    </div>
  );
}
