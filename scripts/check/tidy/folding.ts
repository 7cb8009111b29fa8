// The rules against code that packs several statements into one to save lines.
import type { CallExpression, Node } from "oxc-parser";
import type { Finding, Project, SourceFile } from "./project.ts";
import { isGenerated, walk } from "./project.ts";

const DEEP_EQUAL = /^(assert\.)?deep(Strict)?Equal$/;

/** Reports statements and fields that are folded into a literal, or joined by commas. */
export function checkFolding(project: Project): readonly Finding[] {
  const findings: Finding[] = [];
  for (const source of project.sources) {
    if (isGenerated(source.path)) continue;
    walk(source.program, (node, parent) => {
      const message = remedyFor(node, parent, source);
      if (message === null) return;
      const line = source.lineOf(node.start);
      findings.push({ path: source.path, line, rule: "folding", message });
    });
  }
  return findings;
}

/** Says how to unfold the node. Returns null if the node is not folded. */
function remedyFor(node: Node, parent: Node | undefined, source: SourceFile): string | null {
  switch (node.type) {
    case "VariableDeclarator":
      if (node.id.type !== "ArrayPattern" || !isFixedList(node.init)) return null;
      return "write one declaration for each variable";
    case "AssignmentExpression":
      if (node.left.type !== "ArrayPattern" || !isFixedList(node.right)) return null;
      return isSwap(node.left, node.right, source) ? null : "write one assignment for each target";
    case "CallExpression":
      return isFoldedAssertion(node, source) ? "write one assertion for each fact" : null;
    case "SequenceExpression":
      if (parent?.type === "ForStatement") return null;
      return "write statements in place of the comma operator";
    case "SpreadElement":
      // The compiler does not report a misspelt or overwritten option that comes from a spread.
      if (unwrap(node.argument).type !== "ObjectExpression") return null;
      return "write the fields without `...{ }`";
    default:
      return null;
  }
}

function isFoldedAssertion(call: CallExpression, source: SourceFile): boolean {
  const [actual = null, expected = null] = call.arguments;
  if (!isFixedList(actual) || !isFixedList(expected)) return false;
  return DEEP_EQUAL.test(textOf(call.callee, source));
}

/** True for an array literal without a spread, so that the position of each element is known. */
function isFixedList(node: Node | null): boolean {
  if (node === null || unwrap(node).type !== "ArrayExpression") return false;
  return elementsOf(node).every((element) => element.type !== "SpreadElement");
}

/** True if both sides list the same expressions, as in `[a, b] = [b, a]`. */
function isSwap(targets: Node, values: Node, source: SourceFile): boolean {
  const sortedText = (list: Node): string => {
    const texts = elementsOf(list).map((element) => textOf(element, source));
    return texts.sort().join();
  };
  return sortedText(targets) === sortedText(values);
}

function elementsOf(node: Node): readonly Node[] {
  const list = unwrap(node);
  if (list.type !== "ArrayExpression" && list.type !== "ArrayPattern") return [];
  return list.elements.filter((element) => element !== null);
}

function textOf(node: Node, source: SourceFile): string {
  const { start, end } = unwrap(node);
  return source.text.slice(start, end);
}

/** Returns the expression inside any parentheses, `as`, `satisfies` and `!`. */
function unwrap(node: Node): Node {
  switch (node.type) {
    case "ParenthesizedExpression":
    case "TSAsExpression":
    case "TSSatisfiesExpression":
    case "TSNonNullExpression":
      return unwrap(node.expression);
    default:
      return node;
  }
}
