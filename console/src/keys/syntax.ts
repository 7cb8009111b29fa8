/** Detects, validates and formats the text in the editor, and is loaded with it. */
import { parseAllDocuments } from "yaml";
import { indentJson } from "../lib/formats.ts";

export type Syntax = "text" | "json" | "yaml";

/** With the failsafe schema, every scalar keeps its spelling, such as `0755` or `1.10`. */
function yamlDocuments(text: string) {
  return [...parseAllDocuments(text, { schema: "failsafe" })];
}

/** The parser's description of the first error, with its position; null if there is none. */
export function problemOf(text: string, syntax: Syntax): string | null {
  try {
    if (syntax === "json") JSON.parse(text);
    for (const document of syntax === "yaml" ? yamlDocuments(text) : []) {
      if (document.errors.length > 0) throw document.errors[0];
      // Only this finds an alias without an anchor.
      document.toJS({ mapAsMap: true });
    }
    return null;
  } catch (error) {
    return (error as Error).message.replace(/:\n[^]*/, "");
  }
}

/** Guesses from the key's extension, or else from the text. Broken JSON still counts as JSON. */
export function syntaxOf(key: string, text: string): Syntax {
  if (/\.ya?ml$/i.test(key)) return "yaml";
  // `[section]` begins an INI file, and `{{` a template.
  const beginsJson = /^\s*(\{(?!\{)|\[\s*([-\d"{[\]]|true|false|null))/.test(text);
  if (beginsJson || /\.json$/i.test(key)) return "json";
  const firstLine = /^ *[^#\s].*/m.exec(text)?.[0] ?? "";
  return /^ *(---|-|[^\s:]+:)( |$)/.test(firstLine) ? "yaml" : "text";
}

/** Indents valid text. It keeps comments, the order of keys and the digits of numbers. */
export function formatted(text: string, syntax: Syntax): string {
  if (syntax === "json") return indentJson(text);
  return (
    yamlDocuments(text)
      .map((each) => each.toString({ lineWidth: 0 }))
      .join("") || text
  );
}
