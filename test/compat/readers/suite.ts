// `npm run long -- readers [--only NAME] [--count N]`. See README.md.

import assert from "node:assert/strict";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { type Chain, CHAINS } from "./chains.ts";
import { Choices } from "./choices.ts";
import { compare, type Reader, UNLISTED } from "./comparison.ts";
import { CONFIG_FILES } from "./config-files.ts";
import { COMMAND_LINES, LOG_OUTPUTS } from "./flags.ts";
import { HANDSHAKES } from "./handshakes.ts";
import { BUNDLES, KEY_PAIRS } from "./pem-files.ts";
import { pkitsChains } from "./pkits.ts";
import { RuleCounter } from "./rule-counter.ts";
import { CLUSTERS, URLS } from "./urls.ts";

const FULL_COUNT = 20_000;
/** A generator must have this share both of accepted and of refused inputs, or it tests little. */
const SHARE_MIN = 0.05;

const READERS: Readonly<Record<string, readonly [reader: Reader<unknown>, ciCount: number]>> = {
  bundles: [BUNDLES, 1000],
  "key-pairs": [KEY_PAIRS, 500],
  chains: [CHAINS, 1500],
  handshakes: [HANDSHAKES, 200],
  urls: [URLS, 10_000],
  clusters: [CLUSTERS, 1000],
  flags: [COMMAND_LINES, 3000],
  "config-files": [CONFIG_FILES, 1000],
  "log-outputs": [LOG_OUTPUTS, 300],
};

/**
 * At least `count` chains, and more until each rule alone has decided a verdict. So the outcome
 * does not depend on a lucky seed. @throws Error if a rule decides none of `FULL_COUNT` chains.
 */
async function chainsForAllRules(choices: Choices, count: number): Promise<Chain[]> {
  const counter = await RuleCounter.create();
  const chains: Chain[] = [];
  while (chains.length < count || (counter.unreached.length > 0 && chains.length < FULL_COUNT)) {
    chains.push(CHAINS.generate(choices));
    counter.add(chains.at(-1)!);
  }
  const counts = Array.from(counter.counts, (entry) => entry.join(" ")).join(", ");
  console.log(`of ${chains.length} chains, one rule alone refused: ${counts}`);
  assert.deepEqual(counter.unreached, [], "the generator must reach every rule");
  return chains;
}

/** Each generator is one scenario, and so is PKITS. */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const options = { only: { type: "string" }, count: { type: "string" } } as const;
  const { values } = parseArgs({ args: [...args], options });
  const result = { passed: 0, failed: 0 };
  const only = new RegExp(values.only ?? "");
  const judge = async (name: string, reader: Reader<unknown>, inputs: unknown[]): Promise<void> => {
    const counts = await compare(reader, inputs);
    console.log(name, counts);
    const isBalanced =
      Math.min(counts["accepted"] ?? 0, counts["refused"] ?? 0) >= inputs.length * SHARE_MIN;
    result[isBalanced && !(UNLISTED in counts) ? "passed" : "failed"] += 1;
  };
  for (const [name, [reader, ciCount]] of Object.entries(READERS)) {
    if (!only.test(name)) continue;
    const count = Number(values.count ?? (size === "ci" ? ciCount : FULL_COUNT));
    const choices = new Choices(seed);
    const inputs =
      reader === CHAINS
        ? await chainsForAllRules(choices, count)
        : Array.from({ length: count }, () => reader.generate(choices));
    await judge(name, reader, inputs);
  }
  if (only.test("pkits")) await judge("pkits", CHAINS, pkitsChains());
  return result;
}
