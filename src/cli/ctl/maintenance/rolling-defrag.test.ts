import assert from "node:assert/strict";
import { test } from "node:test";
import { defragmentInTurn, type DefragTarget } from "./rolling-defrag.ts";

/** What happens to member b. Times are in seconds from the start. */
interface Trouble {
  readonly silentFor?: number;
  readonly behindFor?: number;
  readonly noReadsFor?: number;
  readonly isDown?: boolean;
  readonly isCutOff?: boolean;
  readonly fails?: boolean;
  readonly lacksQuorum?: boolean;
  readonly nextLeader?: string;
}

/** Each turn with its time, the first word of each message, and the result. At first, a leads. */
async function run(trouble: Trouble): Promise<string> {
  const log: string[] = [];
  let nowMs = 0;
  let hasBegun = false;
  const targets = ["a", "b", "c"].map((name): DefragTarget => {
    const lasts = (seconds = 0) => name === "b" && hasBegun && nowMs < 1000 * seconds;
    return {
      name,
      async position() {
        if (lasts(trouble.silentFor) || (name === "b" && trouble.isDown)) return null;
        const index = lasts(trouble.behindFor) ? 8 : 9;
        const isLeader = name === ((hasBegun && trouble.nextLeader) || "a");
        return { isLeader, committed: index, applied: index };
      },
      servesReads: async () =>
        !trouble.lacksQuorum &&
        !(name === "b" && (trouble.isDown || trouble.isCutOff)) &&
        !lasts(trouble.noReadsFor),
      async defragment() {
        hasBegun = true;
        log.push(`${name}@${nowMs / 1000}`);
        return !(name === "b" && trouble.fails);
      },
    };
  });
  const isComplete = await defragmentInTurn(targets, {
    err: (text) => log.push(text.split(" ")[0]!),
    nowMs: () => nowMs,
    sleep: async (delayMs) => void (nowMs += delayMs),
  });
  return [...log, isComplete].join(" ");
}

const CASES: readonly (readonly [string, Trouble, string])[] = [
  ["the leader comes last", {}, "b@0 c@0 a@0 true"],
  ["a new leader comes last", { nextLeader: "c" }, "b@0 a@0 c@0 true"],
  ["a member must catch up", { behindFor: 2 }, "b@0 c@2 a@2 true"],
  ["a member must serve reads", { noReadsFor: 9 }, "b@0 Waiting c@9 a@9 true"],
  ["a member is awaited after a time-out", { fails: true, silentFor: 1 }, "b@0 c@1 a@1 false"],
  ["a member that stays away stops the rest", { silentFor: 601 }, "b@0 Waiting b false"],
  ["a dead member is left out", { isDown: true }, "Warning: Failed c@10 a@10 false"],
  ["a member that is cut off is named first", { isCutOff: true }, "Warning: b@10 c@10 a@10 false"],
  [
    "without a quorum, an answer is enough",
    { lacksQuorum: true, silentFor: 11 },
    "Warning: b@10 c@11 a@11 false",
  ],
];
for (const [rule, trouble, expected] of CASES) {
  test(rule, async () => assert.equal(await run(trouble), expected));
}
