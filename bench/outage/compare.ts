/** `npm run bench -- outage`: builds the tools, and runs isolated.ts in namespaces of its own. */
import { execFileSync } from "node:child_process";
import path from "node:path";
import { runInNamespaces, whyNoNamespaces } from "../../test/namespaces.ts";
import { buildGenerator } from "../kubernetes/generator.ts";
import { parseOutageOptions } from "./options.ts";

/** A run hangs if it takes this much longer than a minute for each failover or starved minute. */
const SPARE_MINUTES = 20;

/** Returns the exit code: 1 if a write was wrong, or if a check has failed. */
export async function runOutage(argv: readonly string[]): Promise<number> {
  const { failovers = 0, starve = 0, servers } = parseOutageOptions(argv);
  const problem = whyNoNamespaces();
  if (problem !== undefined) throw new Error(`this benchmark ${problem}`);
  // Go may have to download modules, which it cannot do in the namespaces.
  const generator = buildGenerator("outage/clients.go");
  const slowSync = path.join(path.dirname(generator), "slow-sync");
  const source = path.join(import.meta.dirname, "slow-sync.c");
  execFileSync(process.env["CC"] ?? "cc", ["-O", "-pthread", "-o", slowSync, source]);
  const script = path.join(import.meta.dirname, "isolated.ts");
  const isPassed = await runInNamespaces([process.execPath, script, generator, slowSync, ...argv], {
    cwd: process.cwd(),
    env: process.env,
    timeout: Math.ceil(SPARE_MINUTES + servers.length * (failovers + starve)) * 60_000,
  });
  return isPassed ? 0 : 1;
}
