// `npm run long -- readers [--only NAME] [--count N]`. See README.md.

import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { CHAINS } from "./chains.ts";
import { Choices } from "./choices.ts";
import { compare, type Reader, UNLISTED } from "./comparison.ts";
import { CONFIG_FILES } from "./config-files.ts";
import { COMMAND_LINES, LOG_OUTPUTS } from "./flags.ts";
import { HANDSHAKES } from "./handshakes.ts";
import { BUNDLES, KEY_PAIRS } from "./pem-files.ts";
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

/** Each generator is one scenario. */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const options = { only: { type: "string" }, count: { type: "string" } } as const;
  const { values } = parseArgs({ args: [...args], options });
  const result = { passed: 0, failed: 0 };
  for (const [name, [reader, ciCount]] of Object.entries(READERS)) {
    if (!new RegExp(values.only ?? "").test(name)) continue;
    const count = Number(values.count ?? (size === "ci" ? ciCount : FULL_COUNT));
    const counts = await compare(reader, new Choices(seed), count);
    console.log(name, counts);
    const isBalanced =
      Math.min(counts["accepted"] ?? 0, counts["refused"] ?? 0) >= count * SHARE_MIN;
    result[isBalanced && !(UNLISTED in counts) ? "passed" : "failed"] += 1;
  }
  return result;
}
