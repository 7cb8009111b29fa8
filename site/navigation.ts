/** Where each file of the repository appears on the site, and the navigation between the pages. */
import { existsSync, readFileSync } from "node:fs";
import path from "node:path";

export const ROOT = path.join(import.meta.dirname, "..");
/** The page that lists all pages, for each language. */
export const INDEXES = { en: "docs/README.md", zh: "docs/zh/README.md" } as const;

/** A page, or a group of pages, in the form of VitePress's sidebar. */
export interface Entry {
  text: string;
  link?: string;
  items?: Entry[];
  collapsed?: boolean;
}

/** The path on the site of a file, which is given by its path from the repository's root. */
export function routeOf(file: string): string {
  if (!file.startsWith("docs/")) return `/repository/${file}`;
  return file.slice("docs".length).replace(/README\.md$/, "contents.md");
}

/**
 * True for an English page for users that has no translation. The Chinese site has a copy of each,
 * so that its search finds them.
 */
export function lacksTranslation(file: string): boolean {
  const isForUsers = /^docs\/(tutorial|concepts|guides|reference)\/.*\.md$/.test(file);
  return isForUsers && !existsSync(path.join(ROOT, "docs/zh", routeOf(file)));
}

/** Where a link to `file` leads from the page whose route is `from`. */
export function routeFrom(from: string, file: string): string {
  return (from.startsWith("/zh/") && lacksTranslation(file) ? "/zh" : "") + routeOf(file);
}

/** The headings of an index, each with the links that begin its list items. */
export function sidebarOf(index: string): Entry[] {
  const sections: Entry[] = [];
  let items: Entry[] = [];
  for (const line of readFileSync(path.join(ROOT, index), "utf8").split("\n")) {
    const heading = /^(###?) (.+)/.exec(line);
    const link = /^- \[(.+?)\]\((.+?)\)/.exec(line);
    if (heading !== null) {
      const parent = heading[1] === "##" ? sections : sections.at(-1)!.items!;
      items = [];
      parent.push({ text: heading[2], items, collapsed: true });
    } else if (link !== null) {
      const file = path.posix.join(index, "..", link[2]);
      items.push({ text: link[1], link: routeFrom(routeOf(index), file) });
    }
  }
  return sections;
}
