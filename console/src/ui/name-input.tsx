/** The one input for names of keys and for prefixes. */
import type { InputHTMLAttributes } from "preact";
import { useLayoutEffect, useState } from "preact/hooks";
import { type ByteString, escaped, fromText, literal, unescaped } from "../lib/bytes.ts";
import { t } from "../lib/i18n.ts";

interface Typed {
  readonly text: string;
  readonly hasEscapes: boolean;
}

interface NameInputProps {
  /** Replaces what was typed whenever it changes. */
  readonly value?: ByteString;
  readonly onChange?: (name: ByteString) => void;
  /** The name of a form's field, which holds the escaped bytes. */
  readonly name?: string;
  readonly label?: string;
  readonly input?: InputHTMLAttributes;
}

function typedOf(name: ByteString): Typed {
  const text = literal(name);
  return { text: text ?? escaped(name), hasEscapes: text === null };
}

function bytesOf({ text, hasEscapes }: Typed): ByteString {
  return hasEscapes ? unescaped(text) : fromText(text);
}

/** Takes the text literally. A backslash brings up the switch for binary names. */
export function NameInput({ value = "", onChange, name, label, input }: NameInputProps) {
  const [typed, setTyped] = useState(() => typedOf(value));
  useLayoutEffect(() => {
    if (bytesOf(typed) !== value) setTyped(typedOf(value));
  }, [value]);
  const change = (next: Typed): void => {
    setTyped(next);
    onChange?.(bytesOf(next));
  };
  const box = (
    <input
      class={label && "mono"}
      spellcheck={false}
      {...input}
      value={typed.text}
      onInput={(event) => change({ ...typed, text: event.currentTarget.value })}
    />
  );
  return (
    <>
      {label === undefined ? (
        box
      ) : (
        <label class="field">
          <span>{label}</span>
          {box}
        </label>
      )}
      {(typed.hasEscapes || typed.text.includes("\\")) && (
        <label>
          <input
            type="checkbox"
            checked={typed.hasEscapes}
            onChange={(event) => change({ ...typed, hasEscapes: event.currentTarget.checked })}
          />{" "}
          {t("Read \\xNN as a byte")}
        </label>
      )}
      {name && <input type="hidden" name={name} value={escaped(bytesOf(typed))} />}
    </>
  );
}
