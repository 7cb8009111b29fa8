/** Runs the tests that another project wrote on Skein, and on etcd as the control. */
import type { LongResult } from "../../../scripts/test/long.ts";

/** The servers that the tests run on. */
export type Server = "skein" | "etcd";
/** For each test by name, whether it passed. */
export type Outcomes = ReadonlyMap<string, boolean>;

/**
 * Runs both at the same time. A test that fails on both servers is listed, but not counted. One
 * that did not run on Skein counts as failed there.
 */
export async function compareWithEtcd(
  runOn: (server: Server) => Promise<Outcomes>,
): Promise<LongResult> {
  const [skein, etcd] = await Promise.all([runOn("skein"), runOn("etcd")]);
  const result = { passed: 0, failed: 0, uncounted: 0 };
  for (const name of new Set([...etcd.keys(), ...skein.keys()])) {
    if (skein.get(name) === true) {
      result.passed += 1;
      console.log(`ok ${name}`);
    } else if (etcd.get(name) === false) {
      result.uncounted += 1;
      console.log(`also fails on etcd: ${name}`);
    } else {
      result.failed += 1;
      console.log(`FAIL ${name}`);
    }
  }
  if (result.passed === 0) throw new Error("no test has passed on Skein");
  return result;
}
