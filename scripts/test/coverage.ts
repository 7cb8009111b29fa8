/**
 * `npm run coverage [-- PATTERN…]`: runs the test files of `npm test`, prints the lines of `src`
 * that they did not reach, and writes `.cache/lcov.info` for editors.
 */
import { spawnSync } from "node:child_process";
import { mkdirSync } from "node:fs";
import { findTests } from "./test-files.ts";

const patterns = process.argv.slice(2);
const files = findTests(patterns);
if (files.length === 0) {
  console.error(`no test matches ${patterns.join(" ")}`);
  process.exit(1);
}
mkdirSync(".cache", { recursive: true });
const options = [
  "--test",
  "--experimental-test-coverage",
  "--test-coverage-include=src/**",
  "--test-coverage-exclude=**/{gen/**,testing/**,*.test.ts,*.contract.ts}",
  "--test-reporter=spec",
  "--test-reporter-destination=stdout",
  "--test-reporter=lcov",
  "--test-reporter-destination=.cache/lcov.info",
];
const { status } = spawnSync(process.execPath, [...options, ...files], { stdio: "inherit" });
process.exitCode = status ?? 1;
