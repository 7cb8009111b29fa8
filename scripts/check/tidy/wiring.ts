// The rules that keep federation and shards behind their seam, and wiring in the compiler's view.
import type { Finding, Project, SourceFile } from "./project.ts";
import { isGenerated, isTest, walk } from "./project.ts";

const CORE = new RegExp(
  "^src/(base|platform|wire|rpc|raft|storage|state|consensus/(group|transport)|service|edge|" +
    "replica|member)/",
);
/** The tables of errors, methods and settings, which list those of every feature. */
const TABLES = [
  "src/rpc/errors.ts",
  "src/state/kv/errors.ts",
  "src/rpc/methods.ts",
  "src/rpc/method-table/",
  "src/rpc/audit/summaries.ts",
  "src/replica/config.ts",
];
/** The words that name each feature. */
const FEATURES = { federation: /federat|standby/i, shards: /shard/i };
/** Core files that may name one feature outside of comments. */
export const FEATURE_FILES_MAX = 5;
/** A feature reaches these only through `KeySpaceHost`. */
const COMPOSITION_ROOTS = ["src/replica/replica.ts", "src/service/service.ts"];
/** The folders in which a member's parts are built. */
const WIRED = /^src\/(rpc|state|consensus|service|replica|member|federation|shards)\//;

/** Mentions of the two features in the core, imports of composition roots, and spreads. */
export function checkWiring(project: Project): readonly Finding[] {
  const code = project.sources.filter(({ path }) => !isGenerated(path) && !isTest(path));
  return [...checkMentions(code), ...code.flatMap(checkRoots), ...code.flatMap(checkSpreads)];
}

function checkMentions(sources: readonly SourceFile[]): Finding[] {
  const core = sources
    .filter(({ path }) => CORE.test(path) && !TABLES.some((table) => path.startsWith(table)))
    .map((source) => ({ path: source.path, code: withoutComments(source) }));
  return Object.entries(FEATURES).flatMap(([feature, words]) => {
    const naming = core.filter(({ code }) => words.test(code));
    if (naming.length <= FEATURE_FILES_MAX) return [];
    const message =
      `${naming.length} core files name ${feature}, the limit is ${FEATURE_FILES_MAX}; ` +
      "add what you need to KeySpace";
    return naming.map(({ path }) => ({ path, line: 1, rule: "seam", message }));
  });
}

function withoutComments({ text, comments }: SourceFile): string {
  const starts = [0, ...comments.map(({ end }) => end)];
  return starts.map((start, at) => text.slice(start, comments[at]?.start)).join(" ");
}

function checkRoots({ path, imports }: SourceFile): Finding[] {
  if (!/^src\/(federation|shards)\//.test(path)) return [];
  const message = "a feature must not import Replica or Service; add what you need to KeySpaceHost";
  return imports
    .filter(({ target = "" }) => COMPOSITION_ROOTS.includes(target))
    .map(({ line }) => ({ path, line, rule: "seam", message }));
}

/** The compiler does not report a misspelt or overwritten option that comes from a spread. */
function checkSpreads(source: SourceFile): Finding[] {
  const { path } = source;
  if (!WIRED.test(path)) return [];
  const findings: Finding[] = [];
  const report = (offset: number, message: string): void => {
    findings.push({ path, line: source.lineOf(offset), rule: "spread", message });
  };
  walk(source.program, (node) => {
    if (node.type !== "NewExpression") return;
    for (const argument of node.arguments) {
      for (const field of argument.type === "ObjectExpression" ? argument.properties : []) {
        if (field.type !== "SpreadElement" || field.argument.type === "CallExpression") continue;
        report(field.start, "list the options that this part needs");
      }
    }
  });
  return findings;
}
