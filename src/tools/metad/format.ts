// Responses as text, JSON or YAML.

import { stringify } from "yaml";

/** A response body. Maps keep their order, and can hold any name. */
export type Document = string | number | readonly Document[] | ReadonlyMap<string, Document>;

/** The content types of responses. */
export type Format = "text/plain" | "application/json" | "application/yaml";

/** The format that an `Accept` header prefers. A named type beats a wildcard of the same weight. */
export function negotiate(accept = ""): Format {
  let best: { format: Format; weight: number } = { format: "text/plain", weight: 0 };
  for (const entry of accept.toLowerCase().split(",")) {
    const type = entry.split(";")[0]!.trim();
    const quality = Number(/;\s*q=([\d.]+)/.exec(entry)?.[1] ?? 1);
    // Qualities have three decimals.
    const weight = quality - (type.endsWith("*") ? 0.0001 : 0);
    const format = formatOf(type);
    if (format !== null && weight > best.weight) best = { format, weight };
  }
  return best.format;
}

function formatOf(type: string): Format | null {
  if (/^(text\/plain|text\/\*|\*\/\*)$/.test(type)) return "text/plain";
  if (/^application\/(json|\*)$/.test(type)) return "application/json";
  return /^(application|text)\/(x-)?yaml$/.test(type) ? "application/yaml" : null;
}

/** Text has one line for each value: its path, a tab and the value. `isPretty` indents JSON. */
export function render(document: Document, format: Format, isPretty = false): string {
  if (format === "application/json") return json(document, isPretty ? "\n" : "");
  // `compat` quotes strings such as `no`, which older parsers read as booleans.
  if (format === "application/yaml")
    return stringify(document, { compat: "yaml-1.1", lineWidth: 0 });
  return typeof document === "object" ? lines(document, "") : String(document);
}

function lines(document: Document, path: string): string {
  if (typeof document !== "object") return `${path}\t${document}\n`;
  return [...document.entries()].map(([name, each]) => lines(each, `${path}/${name}`)).join("");
}

/** `margin` is a line break with the current indentation, or empty for compact output. */
function json(document: Document, margin: string): string {
  if (typeof document !== "object") return JSON.stringify(document);
  const inner = margin && `${margin}  `;
  const items = [...document.entries()].map(([name, each]) => {
    const label = typeof name === "string" ? `${JSON.stringify(name)}:${margin && " "}` : "";
    return inner + label + json(each, inner);
  });
  const body = items.length === 0 ? "" : items.join(",") + margin;
  return Array.isArray(document) ? `[${body}]` : `{${body}}`;
}
