import path from "node:path";
import { defineConfig, type MarkdownRenderer } from "vitepress";
import { repositoryUrl } from "../../scripts/repository.ts";
import { INDEXES, sidebarOf } from "../navigation.ts";
import { SEARCH } from "../search.ts";

/** TypeDoc writes these pages. The target keeps VitePress's router from looking for them. */
const API = { text: "Node API", link: "/api/", target: "_self" };
/** `site/build.ts` adds this page after VitePress has run. */
const playground = (lang: string) => ({ link: `/playground/#lang=${lang}`, target: "_self" });
/** The address at which `npm run playground` serves it. */
const LOCAL_PLAYGROUND = "http://127.0.0.1:2390/playground/";

/** The link to the repository, if its address is known. */
function codeLinks(text: string): { text: string; link: string }[] {
  const link = repositoryUrl();
  return link === null ? [] : [{ text, link }];
}

/** The anchor that code hosts give to a heading, so that a link works there and on the site. */
function slugify(heading: string): string {
  return heading
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{N} _-]/gu, "")
    .trim()
    .replaceAll(" ", "-");
}

/** Keeps Vue from evaluating `{{ }}` in inline code. */
function keepBraces({ renderer: { rules } }: MarkdownRenderer): void {
  const render = rules.code_inline!;
  rules.code_inline = (...args) => render(...args).replace("<code", "<code v-pre");
}

/** Makes a link to the playground of a clone lead to the site's own, in the page's language. */
function linkOwnPlayground({ renderer: { rules } }: MarkdownRenderer): void {
  const render = rules.link_open!;
  rules.link_open = (tokens, at, options, env: { relativePath: string }, self) => {
    if (tokens[at].attrGet("href") === LOCAL_PLAYGROUND) {
      const { link, target } = playground(env.relativePath.startsWith("zh/") ? "zh" : "en");
      const root = path.posix.relative(path.posix.dirname(env.relativePath), ".");
      tokens[at].attrSet("href", root + link);
      tokens[at].attrSet("target", target);
    }
    return render(tokens, at, options, env, self);
  };
}

// oxlint-disable-next-line import/no-default-export -- VitePress requires it.
export default defineConfig({
  title: "Skein",
  description: "A replicated key-value store for configuration, service discovery and locks",
  srcDir: ".pages",
  outDir: "dist",
  metaChunk: true,
  head: [["link", { rel: "icon", href: "data:," }]],
  ignoreDeadLinks: "localhostLinks",
  markdown: {
    html: false,
    linkify: false,
    attrs: { disable: true },
    anchor: { slugify },
    config: (markdown) => markdown.use(keepBraces).use(linkOwnPlayground),
  },
  // The search index is one large chunk, which loads only when the reader searches.
  vite: { build: { chunkSizeWarningLimit: 2000 } },
  themeConfig: {
    outline: [2, 3],
    // Only some pages are translated, so the language menu leads to the home pages.
    i18nRouting: false,
    search: {
      provider: "local",
      options: {
        detailedView: true,
        locales: {
          zh: {
            translations: {
              button: { buttonText: "搜索" },
              modal: {
                noResultsText: "没有结果，可以改用英文关键词：",
                footer: { selectText: "打开", navigateText: "切换", closeText: "关闭" },
              },
            },
          },
        },
        miniSearch: SEARCH,
      },
    },
  },
  locales: {
    root: {
      label: "English",
      lang: "en",
      themeConfig: {
        sidebar: sidebarOf(INDEXES.en),
        nav: [
          { text: "Playground", ...playground("en") },
          { text: "All pages", link: "/contents" },
          { text: "Runbook", link: "/guides/runbook" },
          API,
          ...codeLinks("Code"),
        ],
      },
    },
    zh: {
      label: "简体中文",
      lang: "zh-CN",
      themeConfig: {
        sidebar: sidebarOf(INDEXES.zh),
        nav: [
          { text: "演练场", ...playground("zh") },
          { text: "目录", link: "/zh/contents" },
          { text: "故障处理", link: "/zh/guides/runbook" },
          API,
          ...codeLinks("源码"),
        ],
        outline: { level: [2, 3], label: "本页内容" },
        docFooter: { prev: "上一页", next: "下一页" },
        sidebarMenuLabel: "菜单",
        returnToTopLabel: "回到顶部",
      },
    },
  },
});
