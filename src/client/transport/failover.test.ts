import assert from "node:assert/strict";
import { test } from "node:test";
import { EtcdError, GrpcCode } from "../errors.ts";
import type { ClientPlatform } from "../platform.ts";
import { failOver } from "./failover.ts";
import { HistoryGuard } from "./history-guard.ts";
import type { Rpc } from "./rpc.ts";

/**
 * A round has a word per cluster: its epoch, with "!" if it does not serve, or "-" for no answer.
 * Returns the moves as `round:cluster`.
 */
async function moves(...rounds: string[]): Promise<string[]> {
  const end = new AbortController();
  const made: string[] = [];
  let round = -1;
  // One timer is started at the beginning of each round.
  const platform = {
    startTimer: (_ms: number, callback: () => void) => {
      round += 1;
      queueMicrotask(round < rounds.length ? callback : () => end.abort());
    },
    cancelTimer: () => {},
  } as unknown as ClientPlatform;
  const probes = rounds[0]!.split(" ").map((_, at) => async () => {
    const word = rounds[round]?.split(" ")[at] ?? "-";
    if (word === "-") throw new EtcdError(GrpcCode.unavailable, "down");
    return {
      epoch: Number.parseInt(word, 10),
      serving: !word.endsWith("!"),
      lineage: 7,
      header: { revision: 1 },
    };
  });
  await failOver({
    platform,
    probes,
    use: (at) => made.push(`${round}:${at}`),
    guard: new HistoryGuard(platform, {} as Rpc, () => {}),
    onRefused: assert.fail,
    signal: end.signal,
  });
  return made;
}

test("the client leaves a cluster after three bad answers in a row, and stays away", async () => {
  assert.deepEqual(await moves("- 1", "1! 1", "1 1", "- 1", "- 1", "1 1"), []);
  assert.deepEqual(await moves("- 1 1", "1! 1 1", "- 1 1", "1 1 1", "1 1 1", "1 1 1"), ["2:1"]);
});

test("the client waits for a cluster that serves", async () => {
  assert.deepEqual(await moves("- 1! -", "- 1! -", "- 1! -", "- 1! -", "- 1! 2"), ["4:2"]);
});

test("the client leaves an old primary that still serves, and never returns to it", async () => {
  assert.deepEqual(await moves("1 2", "1 2", "1 2", "1 -", "1 -", "1 -", "1 -"), ["2:1"]);
});
