/** The shell commands of a guide, so that a scenario runs what a reader would type. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import path from "node:path";
import { anchorOf } from "../../../scripts/check/tidy/markdown.ts";
import { ROOT } from "../../integration/program.ts";

/** A heading, or a fenced block with its indentation, its language and its body. */
const HEADING_OR_BLOCK = /^#+ (.*)$|^( *)```(\w*).*\n([^]*?)^\2```$/gm;

/** Names and addresses of a guide, with those of the test. */
export type Replacements = Readonly<Record<string, string>>;

/** Applies the replacements in their order, and asserts that each occurs. */
export function replaced(commands: string, replacements: Replacements): string {
  let text = commands;
  for (const [from, to] of Object.entries(replacements)) {
    assert.ok(text.includes(from), `these commands do not contain ${from}:\n${commands}`);
    text = text.replaceAll(from, () => to);
  }
  return text;
}

/** One page. A block is named `ANCHOR/N`: the Nth `sh` block below that heading, from 1. */
export class Guide {
  readonly #page: string;
  readonly #blocks = new Map<string, string>();
  readonly #taken = new Set<string>();

  /** @param page The path from the root of the clone. */
  constructor(page: string) {
    this.#page = page;
    let anchor = "";
    let count = 0;
    const text = readFileSync(path.join(ROOT, page), "utf8");
    for (const [, heading, indent, language, body] of text.matchAll(HEADING_OR_BLOCK)) {
      if (heading !== undefined) {
        anchor = anchorOf(heading);
        count = 0;
      } else if (language === "sh") {
        count += 1;
        this.#blocks.set(`${anchor}/${count}`, body!.replaceAll(RegExp(`^${indent}`, "gm"), ""));
      }
    }
  }

  /** Returns a block, and notes that it was run. */
  commands(name: string, replacements: Replacements = {}): string {
    const text = this.#blocks.get(name);
    assert.ok(text !== undefined, `${this.#page} has no block ${name}`);
    this.#taken.add(name);
    return replaced(text, replacements);
  }

  /**
   * Asserts that every block of the page was run, and prints those that were not.
   * @param notRun For each other block, the reason why this suite does not run it.
   */
  assertAllRun(notRun: Readonly<Record<string, string>> = {}): void {
    const others = [...this.#blocks.keys()].filter((name) => !this.#taken.has(name));
    assert.deepEqual(others.sort(), Object.keys(notRun).sort(), `the blocks of ${this.#page}`);
    for (const name of others) console.log(`not run: ${this.#page}#${name}: ${notRun[name]}`);
  }
}
