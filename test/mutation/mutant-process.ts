/* oxlint-disable import/no-default-export -- Node loads a reporter by its default export. */
/**
 * Loaded into each test process of `npm run mutate`. It replaces source files by their instrumented
 * texts, and records which mutants the tests reach. It is also the reporter of that process.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { registerHooks } from "node:module";
import type { TestEvent } from "node:test/reporters";

/** The instrumented texts by the URL of their file. */
const sources = JSON.parse(readFileSync(process.env["MUTATE_SOURCES"]!, "utf8")) as Partial<
  Record<string, string>
>;

registerHooks({
  load(url, context, next) {
    const source = sources[url];
    if (source === undefined) return next(url, context);
    return { source, format: "module-typescript", shortCircuit: true };
  },
});

// Instrumented code finds its switch and its counters under this global name.
const reached = {};
Reflect.set(globalThis, "__stryker__", {
  activeMutant: process.env["MUTATE_ACTIVE"],
  mutantCoverage: { static: reached, perTest: {} },
});
process.on("exit", () => {
  const file = process.env["MUTATE_REACHED"];
  if (file !== undefined) writeFileSync(file, JSON.stringify(Object.keys(reached)));
});

/** Ends the process at the first failed test, since one failure kills the mutant. */
export default async function* report(events: AsyncIterable<TestEvent>): AsyncGenerator<string> {
  for await (const { type, data } of events) {
    if (type !== "test:fail") continue;
    console.error(`failed test: ${data.name}`, data.details.error.cause);
    process.exit(1);
  }
  yield "";
}
