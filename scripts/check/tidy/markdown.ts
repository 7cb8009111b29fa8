import path from "node:path";
import type { Finding, Project } from "./project.ts";

const FENCE = /^(```|~~~)/;
const LINK = /\[[^\]]*\]\(([^)\s]+)\)/g;
/** A page as comments name it: by its path from the root. */
const PAGE = /([\w./-]+\.md)\b(?:#([\w-]+))?/g;
/** A page of the manual, also within a message or a URL. */
const MANUAL_PAGE = /\b((?:test\/)?docs\/[\w/-]+\.md)\b(?:#([\w-]+))?/g;
const NPM_BUILT_IN = new Set(["install", "ci"]);

/** Links lead somewhere; commands shown in fences exist. */
export function checkMarkdown(project: Project): readonly Finding[] {
  const findings: Finding[] = [];
  const scripts = scriptNames(project);
  for (const [file, text] of project.texts) {
    if (!file.endsWith(".md")) continue;
    let inFence = false;
    text.split("\n").forEach((line, index) => {
      const report = (rule: string, message: string): void => {
        findings.push({ path: file, line: index + 1, rule, message });
      };
      if (FENCE.test(line.trim())) inFence = !inFence;
      else if (inFence) {
        if (!runsOwnFile(line, text)) checkCommand(line, project, scripts, report);
      } else {
        for (const match of line.replaceAll(/`[^`]*`/g, "").matchAll(LINK)) {
          checkLink(file, match[1]!, project, report);
        }
      }
    });
  }
  return findings;
}

/**
 * The pages and headings that code cites exist. Comments may cite any page. The manual's pages are
 * also checked in messages, alerts and deployment files, but not in the sample data of tests.
 */
export function checkCitations(project: Project): readonly Finding[] {
  const findings = new Map<string, Finding>();
  const check = (file: string, text: string, firstLine: number, pattern: RegExp): void => {
    for (const { 0: citation, 1: page, 2: anchor, index } of text.matchAll(pattern)) {
      const cited = project.texts.get(page!);
      if (cited !== undefined && (anchor === undefined || headings(cited).has(anchor))) continue;
      const line = firstLine + text.slice(0, index).split("\n").length - 1;
      const message = `${citation} does not exist; name pages by their path from the root`;
      findings.set(`${file}:${line}`, { path: file, line, rule: "links", message });
    }
  };
  for (const source of project.sources) {
    for (const { value, start } of source.comments) {
      check(source.path, value, source.lineOf(start), PAGE);
    }
  }
  for (const [file, text] of project.texts) {
    if (!/\.(md|test\.ts)$/.test(file)) check(file, text, 1, MANUAL_PAGE);
  }
  return [...findings.values()];
}

/** Whether `line` runs a file that its page shows, in a block with `file=NAME`. */
function runsOwnFile(line: string, page: string): boolean {
  const name = /\bnode (\S+)/.exec(line)?.[1];
  return name !== undefined && page.includes(` file=${name}`);
}

function scriptNames(project: Project): ReadonlySet<string> {
  const text = project.texts.get("package.json") ?? "{}";
  const json = JSON.parse(text) as { scripts?: Record<string, string> };
  return new Set(Object.keys(json.scripts ?? {}));
}

type Report = (rule: string, message: string) => void;

function checkLink(from: string, link: string, project: Project, report: Report): void {
  if (/^[a-z]+:/i.test(link)) return;
  const [target, anchor] = link.split("#", 2);
  const file = target === "" ? from : path.posix.join(path.posix.dirname(from), target!);
  const isFolder = [...project.texts.keys()].some((each) =>
    each.startsWith(file.endsWith("/") ? file : `${file}/`),
  );
  const text = project.texts.get(file);
  if (text === undefined && !isFolder) report("links", `${link} leads nowhere`);
  else if (anchor !== undefined && text !== undefined && file.endsWith(".md")) {
    if (!headings(text).has(anchor)) report("links", `no heading #${anchor} in ${file}`);
  }
}

/** The anchor that code hosts give to a heading. */
export function anchorOf(heading: string): string {
  return heading
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{N} _-]/gu, "")
    .trim()
    .replaceAll(" ", "-");
}

/** The anchors of a page's headings. */
export function headings(text: string): ReadonlySet<string> {
  return new Set(Array.from(text.matchAll(/^#+ +(.+)$/gm), (match) => anchorOf(match[1]!)));
}

function checkCommand(
  line: string,
  project: Project,
  scripts: ReadonlySet<string>,
  report: Report,
): void {
  const npm = /^\s*\$?\s*npm (run )?(?:-\S+ )*([\w:-]+)/.exec(line);
  if (
    npm !== null &&
    !scripts.has(npm[2]!) &&
    !(npm[1] === undefined && NPM_BUILT_IN.has(npm[2]!))
  ) {
    report("commands", `npm ${npm[2]} does not exist`);
  }
  const node = /^\s*\$?\s*node ([\w./-]+\.[cm]?[jt]s)/.exec(line);
  if (node !== null && !project.texts.has(node[1]!)) report("commands", `${node[1]} is not there`);
}
