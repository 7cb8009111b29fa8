/** Language and theme, and the formats of numbers. */
import { effect, signal, type Signal } from "@preact/signals";
import { humanBytes } from "../../../src/base/units.ts";
import { inChinese } from "./messages.ts";
import chinese from "./zh.json" with { type: "json" };

/** An English text. The compiler refuses one that has no translation. */
export type Text = keyof typeof chinese;

/** A signal whose value is kept in the browser once the user has changed it. */
function preference(name: string, initial: string): Signal<string> {
  const value = signal(localStorage.getItem(name) ?? initial);
  value.subscribe((now) => {
    if (now !== initial || localStorage.getItem(name) !== null) localStorage.setItem(name, now);
  });
  return value;
}

const prefersDark = matchMedia("(prefers-color-scheme: dark)").matches;
export const theme = preference("skein.theme", prefersDark ? "dark" : "light");
export const language = preference(
  "skein.language",
  navigator.language.startsWith("zh") ? "zh" : "en",
);

effect(() => {
  document.documentElement.lang = language.value === "zh" ? "zh-CN" : "en";
  document.documentElement.dataset["theme"] = theme.value;
});

export function translated(text: Text): string {
  return language.value === "zh" ? chinese[text] : text;
}

/** For a message of the code that skeinctl shares. An unknown one stays English. */
export function translatedMessage(message: string): string {
  return language.value === "zh" ? inChinese(message) : message;
}

/** Translates a text and fills in `{name}`. `{count|key|keys}` adds the singular or plural. */
export function t(text: Text, values: Record<string, string | number> = {}): string {
  return fill(translated(text), values);
}

/** Fills in the placeholders of a text that is already translated; see `t`. */
export function fill(text: string, values: Record<string, string | number>): string {
  return text.replace(
    /\{(\w+)(?:\|(.*?)\|(.*?))?\}/g,
    (_, name: string, one?: string, many?: string) => {
      const value = values[name] ?? "";
      const shown = typeof value === "number" ? number(value) : value;
      return one === undefined ? shown : `${shown} ${value === 1 ? one : many}`;
    },
  );
}

/** With thousands separators; small numbers keep two digits. */
export function number(value: number): string {
  return (value < 10 ? Number(value.toPrecision(2)) : Math.round(value)).toLocaleString("en");
}

/** As skeinctl prints a size. A rate can be a fraction of a byte. */
export function size(bytes: number): string {
  return bytes < 1000 ? `${number(bytes)} ${t("B")}` : humanBytes(bytes);
}

export function duration(seconds: number): string {
  if (seconds > 0 && seconds < 0.001) return t("{count} µs", { count: seconds * 1e6 });
  if (seconds > 0 && seconds < 1) return t("{count} ms", { count: seconds * 1000 });
  if (seconds < 120) return t("{count} s", { count: seconds });
  if (seconds < 7200) return t("{count} min", { count: seconds / 60 });
  return t("{count} h", { count: seconds / 3600 });
}

export function timeOfDay(epochMs: number): string {
  return new Date(epochMs).toLocaleTimeString("en-GB");
}

/** A member, cluster or lease id, as skeinctl prints it. */
export function hexId(decimal: string): string {
  return BigInt(decimal).toString(16);
}
