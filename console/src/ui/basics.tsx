/** The building blocks that need no member. The playground uses them too. */
import type { ComponentChildren } from "preact";
import { language, t, theme } from "../lib/i18n.ts";
import { Icon } from "./icon.tsx";

export type Tone = "good" | "warn" | "bad" | "accent" | "plain";
export type Parent = { children?: ComponentChildren };

export function Card(props: Parent & { title?: string; tools?: ComponentChildren }) {
  return (
    <section class="card">
      {props.title !== undefined && (
        <header>
          <h2>{props.title}</h2>
          <div class="tools">{props.tools}</div>
        </header>
      )}
      {props.children}
    </section>
  );
}

export function Badge({ tone = "plain", children }: Parent & { tone?: Tone }) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

export function Notice(props: Parent & { tone: Tone; title: string }) {
  return (
    <div class={`notice ${props.tone}`} role="alert">
      <Icon name="warning" />
      <div>
        <strong>{props.title}</strong>
        <div>{props.children}</div>
      </div>
    </div>
  );
}

/** A choice among a few options, as a row of buttons. */
export function Choice<T extends string>(props: {
  options: readonly (readonly [value: T, label: string])[];
  value: T;
  onChange: (value: T) => void;
}) {
  return (
    <div class="choice">
      {props.options.map(([value, label]) => (
        <button
          type="button"
          aria-pressed={value === props.value}
          onClick={() => props.onChange(value)}
        >
          {label}
        </button>
      ))}
    </div>
  );
}

/** Lets the browser save `parts` as a file. */
export function download(name: string, parts: BlobPart[]): void {
  const href = URL.createObjectURL(new Blob(parts, { type: "application/octet-stream" }));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  // The browser needs the URL until the user has chosen where to save the file.
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

export function Brand() {
  return (
    <div class="brand">
      <img src="icon.svg" alt="" />
      Skein
    </div>
  );
}

export function Preferences() {
  const isChinese = language.value === "zh";
  const isDark = theme.value === "dark";
  return (
    <div class="tools">
      <button class="quiet" onClick={() => (language.value = isChinese ? "en" : "zh")}>
        {isChinese ? "English" : "中文"}
      </button>
      <button
        class="quiet"
        aria-label={t("Dark theme")}
        aria-pressed={isDark}
        onClick={() => (theme.value = isDark ? "light" : "dark")}
      >
        <Icon name="theme" />
      </button>
    </div>
  );
}
