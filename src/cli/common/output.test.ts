import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { openSync } from "node:fs";
import { test } from "node:test";
import { needs } from "../../base/testing/needs.ts";

test(
  "output that a full device does not take is an error with its reason",
  needs("/dev/full"),
  () => {
    const module = JSON.stringify(new URL("./output.ts", import.meta.url).href);
    const program = `import { writeOut } from ${module}; writeOut(1, Buffer.from("k1"));`;
    const { status, stderr } = spawnSync(
      process.execPath,
      ["--input-type=module-typescript", "-e", program],
      { stdio: ["ignore", openSync("/dev/full", "w"), "pipe"], encoding: "utf8" },
    );
    assert.match(stderr, /^Error: the output cannot be written: ENOSPC.*\n$/);
    assert.equal(status, 1);
  },
);

test("a log that a full device does not take stops no work", needs("/dev/full"), () => {
  const module = JSON.stringify(new URL("./output.ts", import.meta.url).href);
  const program = `import { writeOut } from ${module}; writeOut(2, Buffer.from("log"));`;
  const { status } = spawnSync(
    process.execPath,
    ["--input-type=module-typescript", "-e", program],
    { stdio: ["ignore", "ignore", openSync("/dev/full", "w")] },
  );
  assert.equal(status, 0);
});

test("a command whose work is not its output goes on after one warning", needs("/dev/full"), () => {
  const module = JSON.stringify(new URL("./output.ts", import.meta.url).href);
  const program = `import * as output from ${module};
    output.tolerateLostOutput();
    output.writeOut(1, Buffer.from("OK"));
    new output.QueuedOutput(1).write(Buffer.from("OK"));`;
  const { status, stderr } = spawnSync(
    process.execPath,
    ["--input-type=module-typescript", "-e", program],
    { stdio: ["ignore", openSync("/dev/full", "w"), "pipe"], encoding: "utf8" },
  );
  assert.match(stderr, /^Warning: the output cannot be written: ENOSPC.*\n$/);
  assert.equal(status, 0);
});
