/**
 * How the site's search splits a text into words, and ranks the sections that it finds.
 * VitePress sends these functions to the browser as text, so they can use no outer variable.
 */

/** The options of MiniSearch, for both the index and the queries. */
export const SEARCH = {
  options: {
    /** Chinese has no spaces between its words, so a dictionary must find them. */
    tokenize: (text: string): string[] => {
      const segmenter = new Intl.Segmenter("zh", { granularity: "word" });
      const chinese = (text.match(/\p{Script=Han}+/gu) ?? []).flatMap((run) =>
        Array.from(segmenter.segment(run), ({ segment }) => segment),
      );
      return [...chinese, ...(text.match(/[a-z\d]+/gi) ?? [])];
    },
    /**
     * Drops the words that only make a question, and gives one form to synonyms, and to the
     * inflections of an English word: "change", "changes" and "changing" all become "chang".
     */
    processTerm: (term: string): string | null => {
      const word = term.toLowerCase();
      const isFiller =
        /^(a|an|the|how|what|why|is|are|do|does|can|i|my|to|of|in|for)$/.test(word) ||
        /^(如何|怎么|怎样|怎么办|什么|为什么|是|的|了|吗|我|一个)$/.test(word);
      if (isFiller) return null;
      const synonyms = [
        ["key", "键"],
        ["get", "getting", "读取", "获取", "查看", "查询"],
        ["delete", "remove", "删除", "移除"],
        ["member", "node"],
        ["failed", "dead", "broken", "crashed"],
        ["change", "reset"],
        ["rotate", "renew"],
        ["certificate", "cert"],
        ["成员", "节点"],
        ["修改", "重置", "更改", "改"],
        ["密码", "口令"],
        ["恢复", "还原"],
        ["替换", "更换"],
        ["添加", "增加"],
        ["故障", "宕机"],
        ["所有", "全部"],
        ["变更", "变化"],
        ["运行", "部署", "搭建"],
      ];
      const singular = word.replace(/(?<=[a-z]{2}[^siu])s$/, "");
      const usual = synonyms.find((group) => group.includes(singular))?.[0] ?? singular;
      return usual.replace(/(?<=[a-z]{4})(e|ed|ing)$/, "");
    },
  },
  searchOptions: {
    /** A section may lack some words. Its score is multiplied by the number that it has. */
    combineWith: "OR" as const,
    /** Only in a long English word is one other character likely to be a typing error. */
    fuzzy: (term: string): number | false => (/^[a-z]{5}/.test(term) ? 0.2 : false),
    /** Pages for beginners come first. The id is a section's path, with the site's base. */
    boostDocument: (id: string): number => {
      if (/\/design\/[^/]*$|\/repository\//.test(id)) return 0.2;
      if (/\/(tutorial|concepts)\/[^/]*$/.test(id)) return 2;
      return /\/guides\/[^/]*$/.test(id) ? 1.5 : 1;
    },
  },
};
