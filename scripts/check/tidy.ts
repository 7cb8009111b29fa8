/**
 * `node scripts/check/tidy.ts`: checks import layers, dependencies, sizes, names, doc comments,
 * module state and links. Prints `path:line: [rule] message`. The rules are in scripts/check/tidy/.
 */
import { readFileSync } from "node:fs";
import { globSync } from "node:fs";
import path from "node:path";
import { checkByteStrings } from "./tidy/byte-strings.ts";
import { checkClassNames } from "./tidy/class-names.ts";
import { checkDependencies } from "./tidy/dependencies.ts";
import { checkDialing } from "./tidy/dialing.ts";
import { checkExports } from "./tidy/exports.ts";
import { checkFigures } from "./tidy/figures.ts";
import { checkFastCalls } from "./tidy/fast-calls.ts";
import { checkFolding } from "./tidy/folding.ts";
import { checkImports } from "./tidy/imports.ts";
import { checkCitations, checkMarkdown } from "./tidy/markdown.ts";
import { checkNames } from "./tidy/names.ts";
import type { Finding } from "./tidy/project.ts";
import { parseProject } from "./tidy/project.ts";
import { checkSizes } from "./tidy/sizes.ts";
import { checkWiring } from "./tidy/wiring.ts";

const root = path.join(import.meta.dirname, "..", "..");

/** All rules over files given as text by path from the root. */
export function tidy(texts: ReadonlyMap<string, string>): readonly Finding[] {
  const project = parseProject(texts);
  return [
    ...checkImports(project),
    ...checkDependencies(project),
    ...checkDialing(project),
    ...checkFastCalls(project),
    ...checkByteStrings(project),
    ...checkSizes(project),
    ...checkWiring(project),
    ...checkFolding(project),
    ...checkNames(project),
    ...checkExports(project),
    ...checkClassNames(project),
    ...checkMarkdown(project),
    ...checkCitations(project),
    ...checkFigures(project),
  ];
}

/** The files of the clone: texts of code and documents, other files only by name. */
function readClone(): ReadonlyMap<string, string> {
  const texts = new Map<string, string>();
  const folders = "src,console,playground,test,bench,scripts,docs,deploy,examples,proto,.ci";
  const files = globSync(`{*,site/*,{${folders}}/**/*}`, {
    cwd: root,
    withFileTypes: true,
    exclude: (entry) => entry.name === "node_modules" || entry.name.endsWith(".etcd"),
  });
  for (const entry of files) {
    if (!entry.isFile()) continue;
    const file = path.relative(root, path.join(entry.parentPath, entry.name));
    const isText = /\.(tsx?|cts|mts|cjs|md|json|yaml|tpl|txt|service|conf|env|sh|go|c)$/.test(file);
    texts.set(
      file.split(path.sep).join("/"),
      isText ? readFileSync(path.join(root, file), "utf8") : "",
    );
  }
  return texts;
}

if (import.meta.main) {
  const findings = tidy(readClone());
  const lines = findings.map((each) => `${each.path}:${each.line}: [${each.rule}] ${each.message}`);
  for (const line of lines.sort()) console.log(line);
  process.exitCode = findings.length === 0 ? 0 : 1;
}
