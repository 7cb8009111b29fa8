import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import lessons from "../../playground/page/lessons.json" with { type: "json" };
import {
  type Entry,
  INDEXES,
  lacksTranslation,
  ROOT,
  routeFrom,
  routeOf,
  sidebarOf,
} from "../../site/navigation.ts";

/** The words that a reader who does not know Raft or etcd must look up. */
const LESSON_WORDS = {
  en:
    "log leader follower candidate majority minority committed heartbeat election term " +
    "serializable stale revision compaction watch lease lock revoke",
  zh: "日志 领导者 跟随者 候选者 多数派 少数派 已提交 心跳 选举 任期 串行 过时 修订号 压缩 监听 租约 锁 撤销",
};
/** A page explains a word in its title, in a definition with emphasis, or by a link. */
const EXPLAINED = /^# .*|\*[^*\s][^*\n]{0,30}\*|\[[^\]]+\]\(/gm;
const linksOf = (entry: Entry): string[] => entry.items?.flatMap(linksOf) ?? [entry.link!];

test("the site's navigation has every page once", () => {
  const links = Object.values(INDEXES).flatMap(sidebarOf).flatMap(linksOf);
  const pages = globSync("docs/**/!(README|index).md", { cwd: ROOT }).map(routeOf);
  const isCopy = (link: string): boolean => lacksTranslation(link.replace(/^\/zh/, "docs"));
  const own = links.filter((link) => !link.startsWith("/repository/") && !isCopy(link));
  assert.deepEqual(own.sort(), pages.sort());
});

test("the Chinese index reaches every page for users", () => {
  const links = sidebarOf(INDEXES.zh).flatMap(linksOf);
  const pages = globSync("docs/{tutorial,guides,reference,concepts}/*.md", { cwd: ROOT });
  const missing = pages.filter((page) => !links.includes(`/zh${routeOf(page)}`));
  assert.deepEqual(missing, [], `list these pages in ${INDEXES.zh}`);
});

test("the page that a lesson links to explains the lesson's words", () => {
  const unexplained: string[] = [];
  for (const lesson of Object.values(lessons)) {
    for (const language of ["en", "zh"] as const) {
      const { page, title, intro, steps } = lesson[language];
      const texts = [title, intro, ...steps.flatMap(Object.values)];
      // The page replaces a name in braces with that of a member.
      const text = texts.join(" ").replaceAll(/\{\w+\}/g, "");
      const file = path.join("docs", page.replace(/\.html.*/, ".md"));
      const explained = readFileSync(path.join(ROOT, file), "utf8").match(EXPLAINED)!.join(" ");
      for (const word of LESSON_WORDS[language].split(" ")) {
        const pattern = new RegExp(`(?<![a-z])${word}[sd]?(?![a-z])`, "i");
        if (pattern.test(text) && !pattern.test(explained)) unexplained.push(`${file}: ${word}`);
      }
    }
  }
  assert.deepEqual(unexplained, []);
});

test("only a Chinese page links to the Chinese site's copy of an untranslated page", () => {
  assert.equal(routeFrom("/zh/index.md", "docs/guides/audit.md"), "/zh/guides/audit.md");
  assert.equal(routeFrom("/index.md", "docs/guides/audit.md"), "/guides/audit.md");
  assert.equal(routeFrom("/zh/index.md", "docs/concepts/raft.md"), "/concepts/raft.md");
});

test("no two English pages for users have the same name", () => {
  const pages = globSync("docs/!(zh|design)/*.md", { cwd: ROOT });
  const names = pages.map((page) => path.basename(page));
  assert.deepEqual(names, [...new Set(names)]);
});
