// We keep bytes in strings, and JavaScript's rules for white space take the byte A0 for a space.
// So these rules, and conversions of one's own, are allowed only in one module
// (docs/design/process.md#bytes-and-text).

import type { Node } from "oxc-parser";
import type { Finding, Project, SourceFile } from "./project.ts";
import { isGenerated, isTest, walk } from "./project.ts";

const HOME = "src/base/text.ts";
/** A comment that allows a line, from its end or from the line above. It must give a reason. */
const REASON = /^ Text: \w+ \w+/u;
/** `\s` or `\S`, unless its backslash is itself escaped. */
const SPACE_CLASS = /(?<!\\)(?:\\\\)*\\[sS]/u;
const TRIM = /^trim(?:Start|End|Left|Right)?$/u;
/** Node's names of encodings with one character for each byte. */
const BYTE_ENCODING = /^(?:latin1|binary|ascii)$/iu;
const EXCEPTION = 'or say why the input is text, in a comment "// Text: …"';

/** Refuses `\s`, `\S`, `trim` and `"latin1"` in `src`, unless a comment says why they are safe. */
export function checkByteStrings(project: Project): readonly Finding[] {
  const findings: Finding[] = [];
  for (const source of project.sources) {
    const { path } = source;
    if (!path.startsWith("src/") || isTest(path) || isGenerated(path) || path === HOME) continue;
    const allowed = allowedLines(source);
    walk(source.program, (node, parent) => {
      const remedy = remedyFor(node, parent);
      if (remedy === null) return;
      const line = source.lineOf(node.type === "MemberExpression" ? node.end : node.start);
      if (allowed.has(line)) return;
      findings.push({ path, line, rule: "byte-strings", message: `${remedy}, ${EXCEPTION}` });
    });
  }
  return findings;
}

function allowedLines(source: SourceFile): ReadonlySet<number> {
  const reasons = source.comments.filter(({ value }) => REASON.test(value));
  return new Set(
    reasons.map(({ start }) => {
      const before = source.text.slice(source.text.lastIndexOf("\n", start) + 1, start);
      return source.lineOf(start) + (before.trim() === "" ? 1 : 0);
    }),
  );
}

/** Says what to write in place of the node. Returns null if the node is allowed. */
function remedyFor(node: Node, parent: Node | undefined): string | null {
  const texts = textsOf(node, parent);
  if (texts.some((text) => SPACE_CLASS.test(text))) return "list the spaces in place of \\s or \\S";
  if (texts.some((text) => BYTE_ENCODING.test(text))) return `convert with a function of ${HOME}`;
  return isTrim(node, parent) ? `use trimAscii or trimSpaceBytes of ${HOME}` : null;
}

/** The pattern or the string that a literal stands for. A tag may read a template as it is. */
function textsOf(node: Node, parent: Node | undefined): readonly string[] {
  if (node.type === "Literal") return ["regex" in node ? node.regex.pattern : String(node.value)];
  if (node.type !== "TemplateLiteral") return [];
  const isRaw = parent?.type === "TaggedTemplateExpression";
  return node.quasis.map(({ value }) => (isRaw ? value.raw : (value.cooked ?? "")));
}

function isTrim(node: Node, parent: Node | undefined): boolean {
  if (node.type === "Identifier") {
    return node.name === "trimSpace" && parent?.type !== "ImportSpecifier";
  }
  if (node.type !== "MemberExpression" || node.property.type !== "Identifier") return false;
  // Pools and logs also have a method `trim`, which takes an argument.
  const hasArguments =
    parent?.type === "CallExpression" && parent.callee === node && parent.arguments.length > 0;
  return TRIM.test(node.property.name) && !hasArguments;
}
