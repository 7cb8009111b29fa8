import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32c } from "../../base/crc32c.ts";
import type { ChangePosition } from "../../client/admin/changes.ts";
import { GrpcCode } from "../../client/errors.ts";
import { EtcdError } from "../../client/index.ts";
import { anchorAfter, relationUpTo } from "./history.ts";
import type { Session } from "./members.ts";

const START = { index: 1, term: 1, checksum: 0, revision: 1, timeMs: 0, completeMs: 0 };

/** All logs of up to `length` entries. "-" is a leader's empty entry, and a letter is a request. */
function logs(length: number): string[] {
  if (length === 1) return ["-"];
  return ["-", ...logs(length - 1).flatMap((log) => ["-", "a", "b"].map((next) => log + next))];
}

/** As with random request ids, two logs have the same request only after the same entries. */
function entriesOf(log: string) {
  return log.split("").map((kind, at) => {
    const data =
      kind === "-"
        ? Buffer.alloc(0)
        : Buffer.from([0x22, at + 1, ...Buffer.from(log.slice(0, at + 1))]);
    return { type: 0, term: 1, index: at + 1, data, checksum: crc32c(data) };
  });
}

/** A member that compares the one entry at the position, and only if both checksums are known. */
function memberWith(log: string): Session {
  const entries = entriesOf(log);
  async function* stream(after: ChangePosition) {
    const own = entries[after.index - 1];
    if (own === undefined || (own.checksum && after.checksum && own.checksum !== after.checksum)) {
      throw new EtcdError(
        GrpcCode.failedPrecondition,
        "the position is not in this cluster's history",
      );
    }
    yield { entries: [], effects: [], position: own, completeMs: 0 };
    for (const each of entries.slice(after.index))
      yield { entries: [each], effects: [], position: each, completeMs: 0 };
    yield { entries: [], effects: [], position: entries.at(-1), completeMs: 1 };
  }
  return { client: { changes: { stream } }, progressed() {} } as unknown as Session;
}

test("a backup continues exactly if it has a request, and is a prefix of the log", async () => {
  for (const stored of logs(4)) {
    const entries = entriesOf(stored);
    const end = { ...START, ...entries.at(-1), anchor: anchorAfter(START, entries) };
    for (const log of logs(5)) {
      const relation = await relationUpTo(memberWith(log), "1", end, log.length);
      const isProven = log.startsWith(stored) && /[ab]/.test(stored);
      assert.equal(relation === "same", isProven, `${stored} and ${log}`);
    }
  }
});
