/** Turns the repository's Markdown, which is written for a code host, into VitePress's input. */
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import path from "node:path";
import { render } from "mermaid";
import { repositoryUrl } from "../scripts/repository.ts";
import { INDEXES, lacksTranslation, ROOT, routeFrom, routeOf, sidebarOf } from "./navigation.ts";

/** Each home page goes on with a README, so that both say the same. */
const HOME_PAGES = { "docs/index.md": "README.md", "docs/zh/index.md": "README.zh-CN.md" };
/** The title of a README, and its line of languages. A home page has its own. */
const TITLE = /^# .*\n\n.*\n/;
/** Comments hold the hidden steps of tested pages, which the search must not find. */
const COMMENT = /^ *<!--[^]*?-->\n/gm;
/** The words after a fence's language are for the tests too. */
const FENCE_WORDS = /(?<=^ *```\w+) .*/gm;
/** The placeholder in the commands that clone or install the repository. */
const CLONE_ADDRESS = /(?<=git clone |git\+)REPOSITORY_URL/g;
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
  const pages = new Set<string>(Object.values(INDEXES));
  const address = repositoryUrl();
  const stage = async (page: string, route: string, source: string): Promise<void> => {
    const text = source
      .replaceAll(COMMENT, "")
      .replaceAll(FENCE_WORDS, "")
      .replaceAll(CLONE_ADDRESS, (placeholder) => address ?? placeholder)
      .replaceAll(CODE_OR_LINK, (code, label: string, target?: string, anchor: string = "") => {
        if (target === undefined) return code;
        const file = linkedFile(page, target);
        if (file === undefined) return label;
        if (!file.endsWith(".md")) return `[${label}](${copyAsset(file, dir)})`;
        pages.add(file);
        return `[${label}](${routeFrom(route, file)}${anchor})`;
      });
    write(path.join(dir, route), await drawDiagrams(text, dir));
  };
  for (const [home, readme] of Object.entries(HOME_PAGES)) {
    await stage(readme, routeOf(home), read(home) + read(readme).replace(TITLE, ""));
  }
  for (const page of pages) {
    const route = routeOf(page);
    await stage(page, route, read(page));
    if (lacksTranslation(page)) await stage(page, `/zh${route}`, untranslatedCopy(page));
  }
}

/** An English page under its title from the Chinese index, so that Chinese words find it. */
function untranslatedCopy(page: string): string {
  const entries = sidebarOf(INDEXES.zh).flatMap(({ items }) => items ?? []);
  const title = entries.find(({ link }) => link === `/zh${routeOf(page)}`)?.text;
  return read(page).replace(/^# (.*)/, `# ${title ?? "$1"}（英文）`);
}

function read(page: string): string {
  return readFileSync(path.join(ROOT, page), "utf8");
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
