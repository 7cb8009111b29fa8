/** Turns the repository's Markdown, which is written for a code host, into VitePress's input. */
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import path from "node:path";
import { render } from "mermaid";
import { INDEXES, ROOT, routeOf } from "./navigation.ts";

const HOME_PAGES = ["docs/index.md", "docs/zh/index.md"];
/** Comments hold the hidden steps of tested pages, which the search must not find. */
const COMMENT = /^ *<!--[^]*?-->\n/gm;
/** The words after a fence's language are for the tests too. */
const FENCE_WORDS = /(?<=^ *```\w+) .*/gm;
const DIAGRAM = /^```mermaid\n([^]*?)^```$/gm;
/** Code, which stays as it is, or a relative link with its text, path and anchor. */
const CODE_OR_LINK = /```[^]*?```|`[^`]*`|\[([^\]]*)\]\(([\w./-]+)(#[^)]*)?\)/g;
/** Sequence diagrams are narrow, so that they can be read on a phone. */
const MERMAID = {
  htmlLabels: false,
  flowchart: { useMaxWidth: false, wrappingWidth: 300, rankSpacing: 30 },
  sequence: {
    useMaxWidth: false,
    mirrorActors: false,
    width: 90,
    actorMargin: 30,
    diagramMarginX: 10,
  },
};

/**
 * Writes the pages into `dir`, with every file that their links lead to.
 * @throws Error for a link to a missing file, and for an invalid diagram.
 */
export async function stagePages(dir: string): Promise<void> {
  rmSync(dir, { recursive: true, force: true });
  // The set grows during the loop.
  const pages = new Set([...HOME_PAGES, ...Object.values(INDEXES)]);
  for (const page of pages) {
    const text = readFileSync(path.join(ROOT, page), "utf8")
      .replaceAll(COMMENT, "")
      .replaceAll(FENCE_WORDS, "")
      .replaceAll(CODE_OR_LINK, (code, label: string, target?: string, anchor: string = "") => {
        if (target === undefined) return code;
        const file = linkedFile(page, target);
        if (file === undefined) return label;
        if (!file.endsWith(".md")) return `[${label}](${copyAsset(file, dir)})`;
        pages.add(file);
        return `[${label}](${routeOf(file)}${anchor})`;
      });
    write(path.join(dir, routeOf(page)), await drawDiagrams(text, dir));
  }
}

/** The file that a link means. For a folder that is its README, or undefined if it has none. */
function linkedFile(page: string, target: string): string | undefined {
  const file = path.posix.join(page, "..", target);
  if (!existsSync(path.join(ROOT, file))) throw new Error(`${page}: ${target} leads nowhere`);
  if (statSync(path.join(ROOT, file)).isFile()) return file;
  const readme = path.posix.join(file, "README.md");
  return existsSync(path.join(ROOT, readme)) ? readme : undefined;
}

/** Returns the copy's route. Source files become text files, so that a browser shows them. */
function copyAsset(file: string, dir: string): string {
  const route = routeOf(/\.(png|svg|json|yaml)$/.test(file) ? file : `${file}.txt`);
  write(path.join(dir, "public", route), readFileSync(path.join(ROOT, file)));
  return route;
}

/** Replaces each Mermaid block with an image. Its `accTitle` becomes the alternative text. */
async function drawDiagrams(text: string, dir: string): Promise<string> {
  for (const [block, source] of text.matchAll(DIAGRAM)) {
    const { svg } = await render("diagram", source, { config: MERMAID });
    const route = `/diagrams/${createHash("sha256").update(svg).digest("hex").slice(0, 12)}.svg`;
    write(path.join(dir, "public", route), svg);
    text = text.replace(block, `![${/accTitle: (.*)/.exec(source)?.[1] ?? "Diagram"}](${route})`);
  }
  return text;
}

function write(file: string, content: string | Uint8Array): void {
  mkdirSync(path.dirname(file), { recursive: true });
  writeFileSync(file, content);
}
