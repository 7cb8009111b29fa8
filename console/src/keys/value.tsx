/** Shows values, and differences between them. Stored data only ever becomes text nodes. */
import { diffLines } from "diff";
import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import { holdsSecret, kubernetesObject } from "../../../src/kubernetes/recognize.ts";
import { requireSameServer } from "../api/gateway.ts";
import { type ByteString, escaped, hexDump, toHex, toPlainText } from "../lib/bytes.ts";
import { indentJson, PARSED_BYTES_MAX, parseJson, readable } from "../lib/formats.ts";
import { t } from "../lib/i18n.ts";
import { useQuery } from "../ui/hooks.ts";
import { Choice, Loaded } from "../ui/parts.tsx";

type Format = "text" | "json" | "yaml" | "hex";

/** The browser needs about a second to lay out a megabyte. */
const SHOWN_CHARACTERS_MAX = 64 * 1024;
const DIFF_TIMEOUT_MS = 300;
const CONTEXT_LINES = 3;
/** A longer stretch of equal characters could push the difference out of view. */
const EQUAL_CHARACTERS_MAX = 400;
const CONTEXT_CHARACTERS = 40;
/** A longer run of changed lines is one element with one sign, which is quick to draw. */
const SIGNED_LINES_MAX = 500;
/** Splits into plain text, a name, a string, and a literal, in turn. */
const TOKENS = {
  json: /("(?:[^"\\\n]|\\.)*"(?=:))|("(?:[^"\\\n]|\\.)*")|(-?\d[\d.e+-]*|true|false|null)/,
  yaml: /(?<=^[ -]{0,80})([\w./-]{1,200})(?=:\s)|("[^"\n]*"$)|(?<=: )([\d.]+|true|false|null)$/m,
};
const TOKEN_CLASSES = ["", "token-name", "token-string", "token-literal"];

/** A Kubernetes object as YAML; null for other values. A hidden Secret never gives null. */
async function objectYaml(
  value: ByteString,
  key: ByteString,
  showsSecrets: boolean,
): Promise<string | null> {
  if (kubernetesObject(value) === null && !holdsSecret(value, key)) return null;
  await requireSameServer();
  const { shownYaml } = await import("../../../src/kubernetes/yaml.ts");
  return shownYaml(value, key, showsSecrets);
}

/** Whether `values` have a Secret that the user has not asked for, and the button that asks. */
function useSecrets(key: ByteString, ...values: ByteString[]) {
  const hasSecret = useMemo(() => values.some((each) => holdsSecret(each, key)), [key, ...values]);
  const [isShown, setShown] = useState(false);
  const toggle = hasSecret && (
    <button type="button" onClick={() => setShown(!isShown)}>
      {isShown ? t("Hide Secret") : t("Show Secret")}
    </button>
  );
  return { isHidden: hasSecret && !isShown, toggle };
}

async function formatted(
  value: ByteString,
  key: ByteString,
  format: Format,
  isHidden: boolean,
): Promise<string | null> {
  const yaml = format === "yaml" ? await objectYaml(value, key, !isHidden) : null;
  if (yaml !== null) return yaml;
  if (format === "hex") return hexDump(value);
  const text = toPlainText(value);
  if (format === "text") return text ?? escaped(value);
  if (text === null || value.length > PARSED_BYTES_MAX) return null;
  const isJson = parseJson(value) !== null;
  if (format === "json") return isJson ? indentJson(text) : null;
  await requireSameServer();
  return (await import("../lib/yaml.ts")).toYaml(text, isJson);
}

function Listing({ text, format }: { text: string; format: Format }) {
  const [isWhole, setWhole] = useState(false);
  const shown = isWhole ? text : text.slice(0, SHOWN_CHARACTERS_MAX);
  const pattern = !isWhole && (format === "json" || format === "yaml") ? TOKENS[format] : null;
  const parts =
    pattern &&
    shown
      .split(pattern)
      .map((part, at) =>
        part && at % 4 !== 0 ? <span class={TOKEN_CLASSES[at % 4]}>{part}</span> : part,
      );
  return (
    <>
      <pre class={`value ${format}`} tabIndex={0}>
        {parts ?? shown}
      </pre>
      {shown.length < text.length && (
        <button onClick={() => setWhole(true)}>{t("Only the start is shown. Show all")}</button>
      )}
    </>
  );
}

function naturalFormat(value: ByteString): Format {
  if (kubernetesObject(value) !== null) return "yaml";
  return parseJson(value) !== null ? "json" : toPlainText(value) === null ? "hex" : "text";
}

export function Value({ ofKey, value }: { ofKey: ByteString; value: ByteString }) {
  const natural = useMemo(() => naturalFormat(value), [value]);
  const [chosen, choose] = useState<Format | null>(null);
  const { isHidden, toggle } = useSecrets(ofKey, value);
  const format = isHidden ? "yaml" : (chosen ?? natural);
  const query = useQuery(
    () => formatted(value, ofKey, format, isHidden),
    [value, ofKey, format, isHidden],
  );
  const formats = [
    ["text", t("Text")],
    ["json", "JSON"],
    ["yaml", "YAML"],
    ["hex", t("Hex")],
  ] as const;
  if (value === "") return <p class="muted">{t("The value is empty.")}</p>;
  return (
    <div class="stack">
      <div class="tools">
        {toggle}
        {!isHidden && <Choice options={formats} value={format} onChange={choose} />}
      </div>
      <Loaded query={query}>
        {(text) =>
          text === null ? (
            <p class="muted">{t("The value is not in this format, or too large to parse.")}</p>
          ) : (
            <Listing text={text} format={format} />
          )
        }
      </Loaded>
    </div>
  );
}

/** Keeps only the lines near a change. */
function context(text: string): string {
  const lines = text
    .split("\n")
    .map((line) =>
      line.length > EQUAL_CHARACTERS_MAX ? `${line.slice(0, CONTEXT_CHARACTERS)}…` : line,
    );
  if (lines.length <= 3 * CONTEXT_LINES) return lines.join("\n");
  return [...lines.slice(0, CONTEXT_LINES), "⋯", ...lines.slice(-CONTEXT_LINES - 1)].join("\n");
}

/** Shortens a long start and a long end that two texts have in common. */
function differingParts(from: string, to: string): string[] {
  const length = Math.min(from.length, to.length);
  let start = 0;
  let end = 0;
  while (start < length && from[start] === to[start]) start++;
  while (start + end < length && from.at(-1 - end) === to.at(-1 - end)) end++;
  const head = start > EQUAL_CHARACTERS_MAX ? start - CONTEXT_CHARACTERS : 0;
  const tail = end > EQUAL_CHARACTERS_MAX ? end - CONTEXT_CHARACTERS : 0;
  return [from, to].map(
    (text) => (head > 0 ? "…" : "") + text.slice(head, text.length - tail) + (tail > 0 ? "…" : ""),
  );
}

async function changes(key: ByteString, before: ByteString, after: ByteString, isHidden: boolean) {
  const textOf = async (value: ByteString) =>
    (await objectYaml(value, key, !isHidden)) ?? readable(value);
  const left = await textOf(before);
  const right = await textOf(after);
  const isBinary = (left === null || right === null) && !isHidden;
  const [from, to] = isBinary
    ? [toHex(before), toHex(after)]
    : [left ?? toHex(before), right ?? toHex(after)];
  const whole = [
    { value: from, added: false, removed: true },
    { value: to, added: true, removed: false },
  ];
  const parts = diffLines(from, to, { timeout: DIFF_TIMEOUT_MS }) ?? whole;
  for (const [at, part] of parts.entries()) {
    const next = parts[at + 1];
    if (part.removed && next?.added)
      [part.value, next.value] = differingParts(part.value, next.value);
  }
  return parts;
}

function DiffLines({ parts }: { parts: Awaited<ReturnType<typeof changes>> }) {
  const [isWhole, setWhole] = useState(false);
  if (!parts.some(({ added, removed }) => added || removed)) {
    return <p class="muted">{t("The values differ only in formatting or in hidden fields.")}</p>;
  }
  const isCut = (text: string) => !isWhole && text.length > SHOWN_CHARACTERS_MAX;
  return (
    <>
      <pre class="value diff" tabIndex={0}>
        {parts.map(({ value, added, removed }) => {
          const Tag = added ? "ins" : removed ? "del" : "span";
          const text = Tag === "span" ? context(value) : value;
          const shown = isCut(text) ? `${text.slice(0, SHOWN_CHARACTERS_MAX)}…` : text;
          const lines = shown.split(/(?<=\n)/);
          // One element for each line gives each its sign.
          return (lines.length > SIGNED_LINES_MAX ? [shown] : lines).map((line) => (
            <Tag>{line}</Tag>
          ));
        })}
      </pre>
      {parts.some(({ value, added, removed }) => (added || removed) && isCut(value)) && (
        <button onClick={() => setWhole(true)}>{t("Only the start is shown. Show all")}</button>
      )}
    </>
  );
}

export function Diff({
  ofKey,
  before,
  after,
}: {
  ofKey: ByteString;
  before: ByteString;
  after: ByteString;
}) {
  const { isHidden, toggle } = useSecrets(ofKey, before, after);
  const query = useQuery(
    () => changes(ofKey, before, after, isHidden),
    [ofKey, before, after, isHidden],
  );
  if (before === after) return <p class="muted">{t("The values are equal.")}</p>;
  return (
    <>
      {toggle}
      <Loaded query={query}>{(parts) => <DiffLines parts={parts} />}</Loaded>
    </>
  );
}

/** Draws its children only while it is open, so a long list of values costs little. */
export function Disclosure(props: {
  summary: ComponentChildren;
  isOpen?: boolean;
  children: ComponentChildren;
}) {
  const [isOpen, setOpen] = useState(props.isOpen ?? false);
  return (
    <details
      class="disclosure"
      open={isOpen}
      onToggle={(event) => setOpen(event.currentTarget.open)}
    >
      <summary>{props.summary}</summary>
      {isOpen && <div class="stack">{props.children}</div>}
    </details>
  );
}
