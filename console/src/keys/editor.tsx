import { useState } from "preact/hooks";
import { compareAndSwap, type Conflict, type Kv } from "../api/kv.ts";
import {
  type Bytes,
  escaped,
  fromHex,
  fromText,
  toHex,
  toPlainText,
  unescaped,
} from "../lib/bytes.ts";
import { t } from "../lib/i18n.ts";
import { showToast } from "../ui/dialog.tsx";
import { useAction } from "../ui/hooks.ts";
import { Choice, Failure, Field, Notice } from "../ui/parts.tsx";
import { Diff } from "./value.tsx";

export interface Edit {
  /** The version that the user saw; null for a new key, whose name can be edited. */
  readonly base: Kv | null;
  readonly key: Bytes;
  readonly value: Bytes;
}

/** A text area turns every line end into LF, so `crlf` restores them. */
interface Draft {
  readonly mode: "text" | "crlf" | "hex";
  readonly text: string;
}

function hexDraft(value: Bytes): Draft {
  return { mode: "hex", text: toHex(value) };
}

function textDraft(value: Bytes): Draft | null {
  const text = toPlainText(value);
  if (text === null || !text.includes("\r")) return text === null ? null : { mode: "text", text };
  const isMixed = /[\r\n]/.test(text.replaceAll("\r\n", ""));
  return isMixed ? null : { mode: "crlf", text: text.replaceAll("\r\n", "\n") };
}

function bytesOf({ mode, text }: Draft): Bytes {
  if (mode !== "hex") return fromText(mode === "crlf" ? text.replaceAll("\n", "\r\n") : text);
  const bytes = fromHex(text);
  if (bytes === null) throw new Error(t("Write each byte as two hex digits."));
  return bytes;
}

function ConflictNotice({ current, mine }: Conflict & { mine: Bytes }) {
  return (
    <>
      <Notice tone="warn" title={t("Conflict: nothing was saved")}>
        {current === null
          ? t("Another client has deleted this key.")
          : t("The key was written at revision {revision}. Overwriting would change this:", {
              revision: String(current.modRevision),
            })}
      </Notice>
      {current && <Diff before={current.value} after={mine} />}
    </>
  );
}

/** Saves with compare-and-swap. `onDone` gets the saved key, or null if the user gave up. */
export function Editor({ edit, onDone }: { edit: Edit; onDone: (key: Bytes | null) => void }) {
  const [name, setName] = useState(escaped(edit.key));
  const [draft, setDraft] = useState(() => textDraft(edit.value) ?? hexDraft(edit.value));
  const [conflict, setConflict] = useState<(Conflict & { mine: Bytes }) | null>(null);
  const action = useAction();
  const save = (base: Kv | null): void =>
    action.run(async () => {
      const [key, mine] = [unescaped(name), bytesOf(draft)];
      const outcome = await compareAndSwap(key, base, mine);
      if (outcome !== null) return setConflict({ ...outcome, mine });
      showToast(t("Saved"));
      onDone(key);
    });
  const switchTo = (mode: "text" | "hex"): void =>
    action.run(async () => {
      const next = (mode === "hex" ? hexDraft : textDraft)(bytesOf(draft));
      if (next === null) throw new Error(t("These bytes cannot be edited as text."));
      setDraft(next);
    });
  const rename = (text: string): void => {
    setName(text);
    setConflict(null);
  };
  return (
    <form class="stack" onSubmit={(event) => (event.preventDefault(), save(edit.base))}>
      {edit.base === null && (
        <Field label={t("Key")}>
          <input
            class="mono"
            required
            autofocus
            value={name}
            onInput={(e) => rename(e.currentTarget.value)}
          />
        </Field>
      )}
      <Choice
        options={[
          ["text", t("Text")],
          ["hex", t("Hex")],
        ]}
        value={draft.mode === "hex" ? "hex" : "text"}
        onChange={switchTo}
      />
      <textarea
        aria-label={t("Value")}
        rows={conflict ? 6 : 14}
        spellcheck={false}
        value={draft.text}
        onInput={(event) => setDraft({ ...draft, text: event.currentTarget.value })}
      />
      {conflict && <ConflictNotice {...conflict} />}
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
        <button type="button" onClick={() => onDone(null)}>
          {t("Cancel")}
        </button>
      </div>
    </form>
  );
}
