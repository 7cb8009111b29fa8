import assert from "node:assert/strict";
import { test } from "node:test";
import { needs } from "../../base/testing/needs.ts";
import { toByteString } from "../../base/text.ts";
import { runProgram } from "./processes.ts";

/** Linux does not accept an argument or variable of this length. */
const TOO_LARGE = "x".repeat(1 << 20);

test("how a program ended, in the words of Go", needs("a POSIX shell"), async () => {
  const cases: [string[], number, string][] = [
    [["true"], 0, ""],
    [["sh", "-c", "exit 7"], 7, "exit status 7"],
    [["sh", "-c", "kill -9 $$"], 255, "signal: killed"],
    [["no-such-program"], 1, 'exec: "no-such-program": executable file not found in $PATH'],
    [["/no/such"], 1, "fork/exec /no/such: no such file or directory"],
    [["/"], 1, 'exec: "/": is a directory'],
    [["/etc"], 1, "fork/exec /etc: permission denied"],
    [["true", TOO_LARGE], 1, "fork/exec true: argument list too long"],
  ];
  for (const [words, exitCode, error] of cases) {
    assert.deepEqual(
      await runProgram(words, {}),
      { exitCode, error },
      words.join(" ").slice(0, 80),
    );
  }
});

test(
  "a program has the environment of the tool and what is added, in bytes",
  needs("a POSIX shell"),
  async () => {
    const word = toByteString("ключ");
    const script = `test "$VALUE" = "${word}" && test -n "$PATH"`;
    assert.equal((await runProgram(["sh", "-c", script], { VALUE: word })).exitCode, 0);
  },
);

test("a program that a real-time signal kills has failed", needs("Linux's tools"), async () => {
  const end = await runProgram(["sh", "-c", "kill -34 $$"], {});
  assert.deepEqual(end, { exitCode: 255, error: "signal: signal 34" });
});
