/** Reads the steps of a page. test/docs/README.md describes the format. */
import { readFileSync } from "node:fs";
import { anchorOf } from "../../scripts/check/tidy/markdown.ts";

/** Marks a page whose code blocks are run. */
export const MARKER = /^<!-- tested -->$/m;

/** One action, with the number of the line where it starts. */
export type Step = { readonly line: number; readonly text: string } & (
  | { readonly kind: "script" | "download" | "install" }
  | { readonly kind: "command"; readonly expected: string; readonly retries: boolean }
  | { readonly kind: "background" | "output" | "file"; readonly name: string }
);

const BLOCK = /^( *)```(\w*)(.*)\n([^]*?)^\1```$/gm;
const ATTRIBUTE = /([\w-]+)(?:=("[^"]*"|\S+))?/g;
/** A command with its continuation lines, and then its output. */
const COMMAND = /^\$ ((?:.*\\\n)*.*)\n((?:(?!\$ ).*\n)*)/gm;
const NAMED_KINDS = ["background", "output", "file"] as const;
const ATTRIBUTES = new Set<string>([
  ...NAMED_KINDS,
  "download",
  "follow",
  "install",
  "retry",
  "skip",
]);

/** @throws Error for a block that would otherwise go untested by mistake. */
export function stepsOf(page: string): Step[] {
  return [...page.matchAll(BLOCK)].flatMap(
    ({ 1: indent, 2: language, 3: info, 4: body, index }) => {
      const line = page.slice(0, index).split("\n").length;
      const text = body!.replaceAll(new RegExp(`^${indent}`, "gm"), "");
      const attributes = new Map([...info!.matchAll(ATTRIBUTE)].map(([, k, v]) => [k!, v ?? ""]));
      return stepsOfBlock(language!, attributes, { line, text });
    },
  );
}

function stepsOfBlock(
  language: string,
  attributes: ReadonlyMap<string, string>,
  { line, text }: Pick<Step, "line" | "text">,
): Step[] {
  const refuse = (why: string): never => {
    throw new Error(`line ${line}: ${why}`);
  };
  for (const name of attributes.keys()) if (!ATTRIBUTES.has(name)) refuse(`unknown word ${name}`);
  if (["", "bash", "shell"].includes(language)) refuse("mark the block as sh, console or text");
  if (attributes.get("skip") === "") refuse("skip needs a reason");
  if (attributes.has("skip")) return [];
  if (attributes.has("follow")) {
    const which = attributes.get("follow") || "visible";
    if (which !== "visible" && which !== "all") return refuse("write follow or follow=all");
    return text
      .trim()
      .split("\n")
      .flatMap((link) => stepsOfSection(link, which))
      .map((step) => ({ ...step, line }));
  }
  const kind = NAMED_KINDS.find((each) => attributes.has(each));
  if (kind !== undefined) return [{ kind, name: attributes.get(kind)!, line, text }];
  if (attributes.has("download")) return [{ kind: "download", line, text }];
  if (attributes.has("install")) return [{ kind: "install", line, text }];
  if (language === "sh") return [{ kind: "script", line, text }];
  if (language !== "console") return [];
  if (!text.startsWith("$ ")) refuse('a console block starts with "$ "');
  return [...text.matchAll(COMMAND)].map(([, command, expected]) => ({
    kind: "command",
    line,
    text: command!,
    expected: expected!,
    retries: attributes.has("retry"),
  }));
}

/** The steps between the heading `PAGE#ANCHOR` and the next. Those in comments are not visible. */
export function stepsOfSection(link: string, which: "visible" | "all" = "visible"): Step[] {
  const [page, anchor] = link.split("#");
  const sections = readFileSync(new URL(`../../${page}`, import.meta.url), "utf8").split(/^##+ /m);
  const section = sections.find((each) => anchorOf(each.split("\n")[0]!) === anchor) ?? "";
  const steps = stepsOf(which === "all" ? section : section.replaceAll(/<!--[^]*?-->/g, ""));
  if (steps.length === 0) throw new Error(`${link} has no steps`);
  return steps;
}

/** Whether `actual` is, or has a part that is, what a page shows. Runs of spaces count as one. */
export function matches(shown: string, actual: string, extent: "whole" | "part"): boolean {
  const tidy = (text: string): string => text.replaceAll(/ +/g, " ").replaceAll(/ $/gm, "").trim();
  const parts = tidy(shown).split("…");
  const pattern = parts.map((part) => part.replaceAll(/[$()*+.?[\\\]^{|}]/g, "\\$&")).join("[^]*");
  return new RegExp(extent === "whole" ? `^${pattern}$` : pattern).test(tidy(actual));
}
