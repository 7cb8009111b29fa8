import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Campaign, type CampaignSize } from "./campaign.ts";

const SIZES: Readonly<Record<LongOptions["size"], CampaignSize>> = {
  ci: {
    keys: 300,
    lives: 2,
    acksPerLife: 5000,
    history: 15_000,
    resumes: 3000,
    followersPerStream: 400,
  },
  full: {
    keys: 2000,
    lives: 10,
    acksPerLife: 20_000,
    history: 100_000,
    resumes: Infinity,
    followersPerStream: 2000,
  },
};
const PROBLEMS_SHOWN = 10;

/**
 * Checks etcd's guarantees for watches on a server under load that is killed again and again.
 * Events are in order and unique, none is missing, and those of one revision come together. A watch
 * can be resumed at each revision of a long history, and progress reports are true.
 */
export async function run({ seed, size }: LongOptions): Promise<LongResult> {
  const campaign = new Campaign(seed, SIZES[size]);
  const problems = await campaign.run();
  for (const problem of problems.slice(0, PROBLEMS_SHOWN)) console.log(`  ${problem}`);
  const counts = Object.entries(campaign.counts);
  console.log(`watch guarantees: ${counts.map(([name, n]) => `${name} ${n}`).join(", ")}`);
  const missing = counts.filter(([, count]) => count === 0).map(([name]) => name);
  if (missing.length > 0) console.log(`  nothing was shown of: ${missing.join(", ")}`);
  const failed = problems.length + missing.length;
  return { passed: failed === 0 ? 1 : 0, failed };
}
