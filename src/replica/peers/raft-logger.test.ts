import assert from "node:assert/strict";
import { test } from "node:test";
import type { Logger, LogLevel } from "../../platform/logger.ts";
import { Unstable } from "../../raft/log/unstable.ts";
import { raftLogger } from "./raft-logger.ts";

test("an entry that is acknowledged twice is nothing that the log tells by default", () => {
  const levels: LogLevel[] = [];
  const log: Logger["log"] = (level) => void levels.push(level);
  const member: Logger = { enabled: () => true, log, with: () => member };
  const core = raftLogger(member);
  new Unstable(1, core).stableTo(7, 1);
  core.info("became leader");
  assert.deepEqual(levels, ["debug", "info"]);
});
