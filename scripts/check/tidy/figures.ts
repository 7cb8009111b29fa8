// Pages for users take their performance figures from the recorded results. See
// docs/design/testing.md#performance-figures.
import { anchorOf } from "./markdown.ts";
import type { Finding, Project } from "./project.ts";

const RESULTS = "bench/RESULTS.md";
const USER_PAGE = /^(README|CHANGELOG|docs\/(?!design)).*\.md$/;
const CODE = /```[^]*?```|`[^`\n]*`/g;
/** A paragraph, a list item or a table row. A table belongs to a paragraph that ends in a colon. */
const PASSAGE = /^.+(?:\n(?![|-]).+)*(?:(?<=[:：])\n(?:\n\|.+)+)?/gm;
const SOURCE = /RESULTS\.md#([\w-]+)/g;
const LINK_TARGET = /\]\([^)]*\)/g;
const NUMBER = /(?<![\w.])\d+(?:[.,]\d+)*/g;
/** The usual ways to state a measurement, or to compare costs. */
const CLAIMS = [
  /\b(times|twice|half) (etcd's|the (CPU|memory(?! budget| limit)|usual)|as fast)/,
  /(%|times) (more|less|faster|of a core|of etcd's)/,
  /\b(CPU|memory|faster|slower) than etcd/,
  /\b(puts|gets) (a|per) second/,
  /\d µs/,
  /etcd 的 ?[\d.]+ ?倍|比 etcd ?更?[快慢省多少]/,
];

function numbersBySection(results: string): ReadonlyMap<string, readonly string[]> {
  const sections = results.split(/^## /m);
  return new Map(
    sections.map((text) => [anchorOf(text.split("\n")[0]!), text.match(NUMBER) ?? []]),
  );
}

/** A claim about performance links to a section of the results that has all its numbers. */
export function checkFigures({ texts }: Project): readonly Finding[] {
  const recorded = numbersBySection(texts.get(RESULTS) ?? "");
  const faultOf = (passage: string): string | undefined => {
    const sections = Array.from(passage.matchAll(SOURCE), (match) => match[1]!);
    const words = passage.replaceAll(LINK_TARGET, "").replaceAll(/[\s*[]+/g, " ");
    if (sections.length === 0) {
      const claim = CLAIMS.map((each) => each.exec(words)?.[0]).find(Boolean);
      return claim && `"${claim}" needs a link to a section of ${RESULTS}`;
    }
    const known = sections.flatMap((section) => recorded.get(section) ?? []);
    const unknown = words.match(NUMBER)?.find((number) => !known.includes(number));
    return unknown && `${unknown} is not in the linked section of ${RESULTS}`;
  };
  const findings: Finding[] = [];
  for (const [path, text] of texts) {
    if (!USER_PAGE.test(path)) continue;
    const prose = text.replaceAll(CODE, (code) => code.replaceAll(/.+/g, "_"));
    for (const { 0: passage, index } of prose.matchAll(PASSAGE)) {
      const message = faultOf(passage);
      if (message === undefined) continue;
      const line = prose.slice(0, index).split("\n").length;
      findings.push({ path, line, rule: "figures", message });
    }
  }
  return findings;
}
