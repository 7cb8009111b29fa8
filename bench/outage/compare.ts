/** `npm run bench -- outage`: builds the tools, and runs isolated.ts in namespaces of its own. */
import path from "node:path";
import { buildSlowSync } from "../../test/compat/cluster/slow-disk.ts";
import { install, PACKAGES } from "../../test/compat/programs/install.ts";
import { runInNamespaces, whyNoNamespaces } from "../../test/namespaces.ts";
import { buildGenerator } from "../kubernetes/generator.ts";
import { parseKubernetesOptions } from "./kubernetes/options.ts";
import { parseOutageOptions } from "./options.ts";

/** A run hangs if it takes this much longer than a minute for each failover or starved minute. */
const SPARE_MINUTES = 20;

/** Returns the exit code: 1 if a write was wrong, or if a check has failed. */
export function runOutage(argv: readonly string[]): Promise<number> {
  if (argv.includes("--kubernetes")) return runUnderKubernetes(argv);
  const { failovers = 0, repeats = 0, starve = 0, servers, client } = parseOutageOptions(argv);
  const script = path.join(import.meta.dirname, "isolated.ts");
  return runIsolated(
    script,
    argv,
    SPARE_MINUTES + servers.length * (failovers + repeats + starve),
    client,
  );
}

function runUnderKubernetes(argv: readonly string[]): Promise<number> {
  const { servers, faults, seconds } = parseKubernetesOptions(argv);
  const script = path.join(import.meta.dirname, "kubernetes", "isolated.ts");
  const minutesMax = servers.length * (SPARE_MINUTES + (faults.length * seconds) / 60);
  return runIsolated(script, [install(PACKAGES.kubernetes), ...argv], minutesMax);
}

/**
 * Runs `script` in namespaces of its own, and returns 0 if it succeeds within `minutesMax`. Its
 * arguments are the programs built from clients.go and slow-sync.c, and then `argv`.
 */
export async function runIsolated(
  script: string,
  argv: readonly string[],
  minutesMax: number,
  client?: string,
): Promise<number> {
  const problem = whyNoNamespaces();
  if (problem !== undefined) throw new Error(`this benchmark ${problem}`);
  // Go may have to download modules, which it cannot do in the namespaces.
  const generator = buildGenerator("outage/clients.go", client);
  const slowSync = buildSlowSync(path.dirname(generator));
  const isPassed = await runInNamespaces([process.execPath, script, generator, slowSync, ...argv], {
    cwd: process.cwd(),
    env: process.env,
    timeout: Math.ceil(minutesMax) * 60_000,
  });
  return isPassed ? 0 : 1;
}
