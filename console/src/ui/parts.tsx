/** The building blocks of all views. */
import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { isConnected } from "../api/cluster.ts";
import { Code, currentUser, hasCode, isTimeout, needsSkein, revision } from "../api/gateway.ts";
import { type ByteString, displayed, escaped, unescaped } from "../lib/bytes.ts";
import { t, type Text } from "../lib/i18n.ts";
import { link, param, setParams } from "../lib/route.ts";
import { type ErrorName, isErrorNamed } from "../../../src/wire/grpc/error-names.ts";
import { Badge, Notice, type Parent, type Tone } from "./basics.tsx";
import type { Query } from "./hooks.ts";
import { Icon, type IconName } from "./icon.tsx";
import { NameInput } from "./name-input.tsx";

export { Badge, Card, Choice, download, Notice, type Tone } from "./basics.tsx";

/** A key can have a megabyte. Lists show only its start. */
const SHOWN_KEY_BYTES_MAX = 512;
/** With this many rows in each list, four lists fit on a laptop's screen. */
const FIRST_ROWS = 5;
const TYPING_PAUSE_MS = 200;
/** The search fields whose parameter in the address is the escaped part of a key. */
const KEY_PARAMS = new Set(["prefix", "find"]);
/** What to show for the errors whose own text does not say what is wrong, or what to do. */
const EXPLANATIONS: readonly (readonly [ErrorName, Text])[] = [
  ["NoLeader", "The member has no leader. Check that a majority of the members runs."],
  ["AuthFailed", "The user name or the password is wrong."],
  ["InvalidAuthMgmt", "While authentication is on, the user root and its role root must stay."],
  ["RootUserNotExist", "First add the user root, with the role root."],
  ["RootRoleNotExist", "First add the user root, with the role root."],
];
/** How Chromium, Firefox and Safari report a script that did not load. */
const LOAD_FAILURE = /dynamically imported module|Importing a module script failed/;

export function shortened(bytes: ByteString, bytesMax = SHOWN_KEY_BYTES_MAX): string {
  return displayed(bytes.slice(0, bytesMax)) + (bytes.length > bytesMax ? "…" : "");
}

export function Page(props: Parent & { title: string; hint?: string; tools?: ComponentChildren }) {
  return (
    <>
      <header class="page-head">
        <div>
          <h1>{props.title}</h1>
          {props.hint && <p class="muted">{props.hint}</p>}
        </div>
        <div class="tools">{props.tools}</div>
      </header>
      {props.children}
    </>
  );
}

/** A bar for a fraction. The figure always stands beside it, so screen readers skip it. */
export function Meter({ fraction, tone = "accent" }: { fraction: number; tone?: Tone }) {
  return (
    <span class={`meter ${tone}`} aria-hidden="true">
      <span style={{ width: `${Math.min(100, Math.max(1, 100 * fraction || 0))}%` }} />
    </span>
  );
}

/** A table. A heading that begins with `>` is aligned right, and an empty one is for buttons. */
export function Table({ head, children }: Parent & { head: readonly string[] }) {
  const cells = head.map((text) => (
    <th class={text.startsWith(">") ? "right" : ""}>
      {text.replace(/^>/, "") || <span class="hidden">{t("Actions")}</span>}
    </th>
  ));
  // On a phone, the style sheet puts these in front of the cells.
  const labels = head.map((text, at) => [
    `--label-${at + 1}`,
    JSON.stringify(text.replace(/^>/, "")),
  ]);
  return (
    <div class="table" tabIndex={0} style={Object.fromEntries(labels)}>
      <table>
        <thead>
          <tr>{cells}</tr>
        </thead>
        <tbody>{children}</tbody>
      </table>
    </div>
  );
}

/** A table of the first few `items`, with a button for the rest. */
export function List<T>(props: {
  items: readonly T[] | undefined;
  head: readonly string[];
  empty: string;
  children: (item: T) => ComponentChildren;
}) {
  const { items = [] } = props;
  const [showsAll, setShowsAll] = useState(false);
  if (items.length === 0) return <p class="none muted">{props.empty}</p>;
  return (
    <>
      <Table head={props.head}>
        {items.slice(0, showsAll ? Infinity : FIRST_ROWS).map((item) => (
          <tr>{props.children(item)}</tr>
        ))}
      </Table>
      {items.length > FIRST_ROWS && (
        <button class="quiet more" onClick={() => setShowsAll(!showsAll)}>
          {showsAll ? t("Show less") : t("Show more")}
        </button>
      )}
    </>
  );
}

export function Empty(props: Parent & { icon: IconName; title: string; isError?: boolean }) {
  return (
    <div class={props.isError ? "empty unavailable" : "empty"}>
      <Icon name={props.icon} />
      <strong>{props.title}</strong>
      <p>{props.children}</p>
    </div>
  );
}

/** What the user can do about an error. */
function remedyOf(error: Error, isChange: boolean): string {
  if (needsSkein(error)) return t("This member runs etcd, which does not provide this data.");
  if (isErrorNamed(error, "ReadOnlyConsole")) return "";
  if (hasCode(error, Code.denied)) {
    const user = currentUser.value ?? "";
    return t("The roles of {user} do not allow this. Ask an administrator for access.", { user });
  }
  if (isErrorNamed(error, "NoSpace")) return t("The database is full. See the overview.");
  if (isErrorNamed(error, "PrefixQuotaExceeded"))
    return t("Nothing was changed. See the overview.");
  if (!hasCode(error, Code.network) && !isTimeout(error)) return "";
  return isChange
    ? t("The change may still have been applied. Check before you try again.")
    : t("Check that the member runs and has a leader.");
}

function messageOf(error: Error): string {
  if (needsSkein(error)) return t("This view needs Skein");
  if (LOAD_FAILURE.test(error.message))
    return t("A part of the console did not load. Check the connection, and reload the page.");
  const explanation = EXPLANATIONS.find(([name]) => isErrorNamed(error, name));
  if (explanation !== undefined) return t(explanation[1]);
  return hasCode(error, Code.network) ? t("The member does not respond") : error.message;
}

/** The error of an action, if there is one. */
export function Failure(props: { error: Error | undefined; isChange?: boolean }) {
  const { error, isChange = true } = props;
  if (error === undefined) return null;
  return (
    <Notice tone="bad" title={messageOf(error)}>
      {remedyOf(error, isChange)}
    </Notice>
  );
}

/** The error of a read, in place of its data. */
export function Unavailable({ error }: { error: Error }) {
  const isDenied = hasCode(error, Code.denied);
  return (
    <Empty
      isError
      icon={isDenied ? "locks" : "warning"}
      title={isDenied ? t("Permission denied") : messageOf(error)}
    >
      {remedyOf(error, false)}
    </Empty>
  );
}

export function Loading() {
  return (
    <div class="empty loading" role="status">
      {t("Loading…")}
    </div>
  );
}

/** Shows a query's data, or else its loading or error state. */
export function Loaded<T>(props: {
  query: Pick<Query<T>, "data" | "error">;
  children: (data: T) => ComponentChildren;
}) {
  const { data, error } = props.query;
  // While the member is unreachable, a banner says that the data is old.
  const keepsData = data !== undefined && !isConnected.value;
  if (error !== undefined && !keepsData) return <Unavailable error={error} />;
  return data === undefined ? <Loading /> : <>{props.children(data)}</>;
}

/** Marks a result that was read at the revision `since`, once the store has a newer one. */
export function Outdated({ since }: { since: number }) {
  return revision.value > since ? <Badge tone="warn">{t("May be out of date")}</Badge> : null;
}

export function KeyLink({ name }: { name: ByteString }) {
  return (
    <a class="mono" href={link("keys", { key: escaped(name) })}>
      {shortened(name)}
    </a>
  );
}

/** A search field for a parameter of the address. The key `/` focuses it. */
export function Search(props: {
  name: string;
  label: string;
  /** The other parameters that a search for `text` changes. */
  otherParams?: (text: string) => Record<string, string>;
}) {
  const { name, label, otherParams } = props;
  const value = param(name);
  const [text, setText] = useState(value);
  useEffect(() => setText(value), [value]);
  useEffect(() => {
    if (text === value) return undefined;
    const search = () => setParams({ ...otherParams?.(text), [name]: text }, "replace");
    const timer = setTimeout(search, TYPING_PAUSE_MS);
    return () => clearTimeout(timer);
  }, [text]);
  const input = { type: "search", "aria-label": label, placeholder: label } as const;
  if (KEY_PARAMS.has(name)) {
    const onChange = (part: ByteString): void => setText(escaped(part));
    return <NameInput input={input} value={unescaped(text)} onChange={onChange} />;
  }
  return (
    <input
      {...input}
      spellcheck={false}
      value={text}
      onInput={(event) => setText(event.currentTarget.value)}
    />
  );
}

export function Field({ label, children }: Parent & { label: string }) {
  return (
    <label class="field">
      <span>{label}</span>
      {children}
    </label>
  );
}
