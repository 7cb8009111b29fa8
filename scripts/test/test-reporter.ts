/* oxlint-disable import/no-default-export -- Node loads a reporter by its default export. */
/**
 * The `node:test` reporter of `npm test`. It runs inside each test process, prints
 * failed and skipped tests, and ends with `N passed, N failed`. Suites are not counted as passed.
 */
import type { TestEvent } from "node:test/reporters";
import { LEFT_TO_FULL_TIER } from "../../src/base/testing/tier.ts";

/**
 * A failed test often skips its cleanup, and the leftover child or socket keeps the process alive.
 * After a failure, the process exits once no test has been running for this long.
 */
const IDLE_AFTER_FAILURE_MS = 1000;

/** Turns the events of one process into text. */
export default async function* report(events: AsyncIterable<TestEvent>): AsyncGenerator<string> {
  let passed = 0;
  let failed = 0;
  let running = 0;
  let idleTimer: NodeJS.Timeout | undefined;
  const counts = (): string => `\n${passed} passed, ${failed} failed\n`;
  const exit = (): void => void process.stdout.write(counts(), () => process.exit(1));
  for await (const { type, data } of events) {
    if (type === "test:dequeue") running += 1;
    else if (type === "test:complete") running -= 1;
    // Node reports errors that are thrown after the end of a test in this way.
    else if (type === "test:diagnostic" && data.message.includes("Error"))
      yield `${data.message}\n`;
    else if (type === "test:fail") {
      failed += 1;
      const { error } = data.details;
      const cause = error.cause instanceof Error ? error.cause : error;
      yield `failed test: ${data.name} (${data.file})\n${cause.stack ?? cause.message}\n\n`;
    } else if (type === "test:pass" && data.details.type !== "suite") {
      const reason = data.skip ?? data.todo;
      if (reason === undefined) passed += 1;
      else if (reason !== LEFT_TO_FULL_TIER)
        yield `SKIPPED ${data.name}: ${String(reason)} (${data.file})\n`;
    }
    clearTimeout(idleTimer);
    if (failed > 0 && running <= 0) idleTimer = setTimeout(exit, IDLE_AFTER_FAILURE_MS).unref();
  }
  yield counts();
}
