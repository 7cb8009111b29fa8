import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import {
  type Entry,
  INDEXES,
  lacksTranslation,
  ROOT,
  routeFrom,
  routeOf,
  sidebarOf,
} from "../../site/navigation.ts";

const DECISIONS = "docs/decisions/README.md";
/** Readers find less in longer docs, so a new passage must replace an old one. */
const USER_WORDS_MAX = 90_000;
const linksOf = (entry: Entry): string[] => entry.items?.flatMap(linksOf) ?? [entry.link!];

test("the site's navigation has every page once", () => {
  const links = Object.values(INDEXES).flatMap(sidebarOf).flatMap(linksOf);
  const pages = globSync(["docs/!(decisions)/**/!(README|index).md", DECISIONS], { cwd: ROOT }).map(
    routeOf,
  );
  const isCopy = (link: string): boolean => lacksTranslation(link.replace(/^\/zh/, "docs"));
  const own = links.filter((link) => !link.startsWith("/repository/") && !isCopy(link));
  assert.deepEqual(own.sort(), pages.sort());
});

test("only a Chinese page links to the Chinese site's copy of an untranslated page", () => {
  assert.equal(routeFrom("/zh/index.md", "docs/reference/kv.md"), "/zh/reference/kv.md");
  assert.equal(routeFrom("/index.md", "docs/reference/kv.md"), "/reference/kv.md");
  assert.equal(routeFrom("/zh/index.md", "docs/concepts/raft.md"), "/concepts/raft.md");
});

test("the index of decisions has every record once, in order within its topic", () => {
  const topics = readFileSync(path.join(ROOT, DECISIONS), "utf8").split(/^## /m);
  const links = topics.map((topic): string[] => topic.match(/(?<=\]\().+(?=\))/g) ?? []);
  for (const ofTopic of links) assert.deepEqual(ofTopic, ofTopic.toSorted());
  const records = globSync("0*.md", { cwd: path.join(ROOT, DECISIONS, "..") });
  assert.deepEqual(links.flat().toSorted(), records.toSorted());
});

test("no two English pages have the same name", () => {
  const names = globSync("docs/!(zh)/*.md", { cwd: ROOT }).map((page) => path.basename(page));
  assert.deepEqual(names, [...new Set(names)]);
});

test("the user docs stay within their word budget", () => {
  const pages = globSync("docs/{tutorial,guides,reference,concepts}/*.md", { cwd: ROOT });
  const texts = pages.map((page) => readFileSync(path.join(ROOT, page), "utf8"));
  const words = texts.join("\n").match(/\S+/g)!.length;
  assert.ok(
    words <= USER_WORDS_MAX,
    `${words - USER_WORDS_MAX} words too many: leave a passage out, or move it to docs/internals`,
  );
});
