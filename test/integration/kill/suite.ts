import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Prng } from "../../../src/base/prng.ts";
import { ServerProcess } from "../server-process.ts";
import { killAgainAndAgain } from "./rounds.ts";

const ROUNDS = { ci: 4, full: 300 } as const;

/** Kills a server under load again and again, and checks that no acknowledged write is lost. */
export async function run({ seed, size }: LongOptions): Promise<LongResult> {
  const rounds = ROUNDS[size];
  const start = (dataDir: string, port: number): Promise<ServerProcess> =>
    ServerProcess.start(dataDir, port);
  const options = { rounds, start, acksMin: 1000, acksMoreMax: 500, inspect: () => null };
  const { passed, acknowledged } = await killAgainAndAgain(new Prng(seed), options);
  process.stdout.write(
    `kill: ${passed} of ${rounds} rounds, ${acknowledged} acknowledged writes verified\n`,
  );
  return { passed, failed: rounds - passed };
}
