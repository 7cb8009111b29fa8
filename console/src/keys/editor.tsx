/** Loaded on demand, because CodeMirror is larger than the rest of the console. */
import { useEffect, useMemo, useState } from "preact/hooks";
import { compareAndSwap, type Conflict, type Kv } from "../api/kv.ts";
import { type ByteString, fromHex, fromText, toHex, toPlainText } from "../lib/bytes.ts";
import { t } from "../lib/i18n.ts";
import { mayLeave, useLeaveWarning } from "../lib/route.ts";
import { openDialog, showToast } from "../ui/dialog.tsx";
import { focusOnMount, useAction } from "../ui/hooks.ts";
import { NameInput } from "../ui/name-input.tsx";
import { Choice, Failure, Notice } from "../ui/parts.tsx";
import { CodeInput } from "./code-input.tsx";
import { formatted, problemOf, type Syntax, syntaxOf } from "./syntax.ts";
import { Diff } from "./value.tsx";

/** Parsing more than this after each keystroke would slow typing. Saving always validates. */
const LIVE_CHECK_CHARACTERS_MAX = 64 * 1024;

export interface Edit {
  /** The version that the user saw; null for a new key, whose name can be edited. */
  readonly base: Kv | null;
  readonly key: ByteString;
  readonly value: ByteString;
}

/** The editor turns every line end into LF, so `crlf` restores them. */
interface Draft {
  readonly mode: "text" | "crlf" | "hex";
  readonly text: string;
}

function hexDraft(value: ByteString): Draft {
  return { mode: "hex", text: toHex(value) };
}

function textDraft(value: ByteString): Draft | null {
  const text = toPlainText(value);
  if (text === null || !text.includes("\r")) return text === null ? null : { mode: "text", text };
  const isMixed = /[\r\n]/.test(text.replaceAll("\r\n", ""));
  return isMixed ? null : { mode: "crlf", text: text.replaceAll("\r\n", "\n") };
}

function bytesOf({ mode, text }: Draft): ByteString {
  if (mode !== "hex") return fromText(mode === "crlf" ? text.replaceAll("\n", "\r\n") : text);
  const bytes = fromHex(text);
  if (bytes === null) throw new Error(t("Write each byte as two hex digits."));
  return bytes;
}

function ConflictNotice({ current, draft }: Conflict & { draft: Draft }) {
  const mine = draft.mode === "hex" ? fromHex(draft.text) : bytesOf(draft);
  return (
    <>
      <Notice tone="warn" title={t("Conflict: nothing was saved")}>
        {current === null
          ? t("Another client has deleted this key.")
          : t("The key was written at revision {revision}. Overwriting would change this:", {
              revision: String(current.modRevision),
            })}
      </Notice>
      {current && mine !== null && <Diff ofKey={current.key} before={current.value} after={mine} />}
    </>
  );
}

interface ValueFieldOptions {
  readonly draft: Draft;
  readonly syntax: Syntax;
  readonly setDraft: (change: (draft: Draft) => Draft) => void;
  readonly setSyntax: (syntax: Syntax) => void;
}

function ValueField({ draft, syntax, setDraft, setSyntax }: ValueFieldOptions) {
  const { text } = draft;
  const isHex = draft.mode === "hex";
  const action = useAction();
  const problem = useMemo(
    () => (text.length > LIVE_CHECK_CHARACTERS_MAX ? null : problemOf(text, syntax)),
    [text, syntax],
  );
  const setText = (next: string): void => setDraft(({ mode }) => ({ mode, text: next }));
  const switchTo = (choice: Syntax | "hex"): void =>
    action.run(async () => {
      const next = (choice === "hex" ? hexDraft : textDraft)(bytesOf(draft));
      if (next === null) throw new Error(t("These bytes cannot be edited as text."));
      setDraft(() => next);
      if (choice !== "hex") setSyntax(choice);
    });
  const format = async (): Promise<void> => {
    const found = problemOf(text, syntax);
    if (found !== null) throw new Error(found);
    const next = formatted(text, syntax);
    if (next === null) throw new Error(t("Formatting would damage the template in this value."));
    setText(next);
  };
  const choices = [
    ["text", t("Text")],
    ["json", "JSON"],
    ["yaml", "YAML"],
    ["hex", t("Hex")],
  ] as const;
  return (
    <>
      <div class="tools">
        <Choice options={choices} value={isHex ? "hex" : syntax} onChange={switchTo} />
        <button
          type="button"
          disabled={syntax === "text" || problem !== null}
          onClick={() => action.run(format)}
        >
          {t("Format")}
        </button>
      </div>
      {/* The key ends the undo history, which must not bring hex digits back as text. */}
      <CodeInput
        key={draft.mode}
        label={t("Value")}
        text={text}
        syntax={syntax}
        onInput={setText}
      />
      {problem !== null && (
        <p class="problem" role="status">
          {problem}
        </p>
      )}
      <Failure error={action.error} />
    </>
  );
}

export interface EditorOptions {
  readonly edit: Edit;
  /** Gets the saved key, or null if the user gave up. */
  readonly onDone: (key: ByteString | null) => void;
}

function useDraft(edit: Edit, name: string) {
  const first = useMemo(() => textDraft(edit.value) ?? hexDraft(edit.value), []);
  const [draft, setDraft] = useState(first);
  // A value that was JSON or YAML stays so, however an edit breaks it.
  const [chosen, setSyntax] = useState<Syntax | null>(() => {
    const found = syntaxOf(name, first.text);
    return found === "text" ? null : found;
  });
  const syntax = draft.mode === "hex" ? "text" : (chosen ?? syntaxOf(name, draft.text));
  return { draft, setDraft, syntax, setSyntax, isEdited: draft.text !== first.text };
}

/** Saves with compare-and-swap. */
export function Editor({ edit, onDone }: EditorOptions) {
  const [key, setKey] = useState(edit.key);
  const value = useDraft(edit, key);
  const { draft, syntax } = value;
  const [conflict, setConflict] = useState<Conflict | null>(null);
  const [saved, setSaved] = useState<ByteString | null>(null);
  const action = useAction();
  const isEdited = value.isEdited || key !== edit.key;
  const question = action.isBusy
    ? t("Leave while saving? The value may still be written.")
    : isEdited && t("Discard your unsaved changes?");
  useLeaveWarning(saved === null && question);
  // After the warning is lifted, because `onDone` may change the address.
  useEffect(() => {
    if (saved !== null) onDone(saved);
  }, [saved]);
  const write = async (base: Kv | null): Promise<void> => {
    const outcome = await compareAndSwap(key, base, bytesOf(draft));
    if (outcome !== null) return setConflict(outcome);
    showToast(t("Saved"));
    setSaved(key);
  };
  const save = (base: Kv | null): void => {
    const problem = problemOf(draft.text, syntax);
    if (problem === null) return action.run(() => write(base));
    const title = t("The value is not valid {syntax}", { syntax: syntax.toUpperCase() });
    openDialog({ title, loss: problem, action: t("Save anyway"), submit: () => write(base) });
  };
  const rename = (name: ByteString): void => {
    setKey(name);
    setConflict(null);
  };
  return (
    <form
      class="stack"
      onSubmit={(event) => {
        event.preventDefault();
        return save(edit.base);
      }}
    >
      {edit.base === null && (
        <NameInput
          label={t("Key")}
          value={key}
          onChange={rename}
          input={{ required: true, ref: focusOnMount }}
        />
      )}
      <ValueField {...value} />
      {conflict && <ConflictNotice {...conflict} draft={draft} />}
      <Failure error={action.error} />
      <div class="tools">
        {conflict ? (
          <button type="button" class="danger" onClick={() => save(conflict.current)}>
            {t("Overwrite")}
          </button>
        ) : (
          <button class="primary" aria-busy={action.isBusy}>
            {t("Save")}
          </button>
        )}
        <button type="button" disabled={action.isBusy} onClick={() => mayLeave() && onDone(null)}>
          {t("Cancel")}
        </button>
      </div>
    </form>
  );
}
