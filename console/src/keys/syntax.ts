/** Detects, validates and formats the text in the editor, and is loaded with it. */
import { type Document, isMap, parseAllDocuments, visit } from "yaml";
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

/** YAML reads a placeholder such as `{{ name }}` as a mapping whose key is a mapping. */
function hasPlaceholder(document: Document): boolean {
  let isFound = false;
  visit(document, { Pair: (_, { key }) => void (isFound ||= isMap(key)) });
  return isFound;
}

/** Indents valid text, and keeps comments, key order and digits. Null for a template. */
export function formatted(text: string, syntax: Syntax): string | null {
  if (syntax === "json") return indentJson(text);
  const documents = yamlDocuments(text);
  if (documents.some(hasPlaceholder)) return null;
  return documents.map((each) => each.toString({ lineWidth: 0 })).join("") || text;
}
