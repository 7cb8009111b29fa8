/**
 * Plans the nightly workflow. Prints the runs for its matrix as `suites=JSON`. On standard error,
 * it prints a warning in GitHub's format that names the runs which this machine cannot do.
 */
import { debianMirrors } from "../../test/hosts/machines/cache.ts";
import { hasHybridCgroups } from "../../test/hosts/machines/cgroups.ts";
import { missingWine } from "../../test/platforms/wine-machine.ts";
import { RUNS } from "./long-runs.ts";
import type { Need } from "./suites.ts";

/** Divides the runs into those that a machine without `lacking` can do, and the others. */
export function planNightly(lacking: readonly Need[]): { suites: string[]; leftOut: string[] } {
  const suites: string[] = [];
  const leftOut: string[] = [];
  for (const { name, needs } of RUNS) {
    const unmet = needs.filter((need) => lacking.includes(need));
    if (unmet.length === 0) suites.push(name);
    else leftOut.push(`${name} (needs ${unmet.join(" and ")})`);
  }
  return { suites, leftOut };
}

if (import.meta.main) {
  // The workflow provides for every other need, so a suite that misses one of those must fail.
  const lacking: Need[] = [];
  if (process.getuid?.() !== 0) lacking.push("root");
  if (debianMirrors().length === 0) lacking.push("Debian");
  if (!hasHybridCgroups()) lacking.push("cgroup v1");
  if (missingWine() !== null) lacking.push("Wine 10");
  const { suites, leftOut } = planNightly(lacking);
  if (leftOut.length > 0) console.error(`::warning::This machine cannot run ${leftOut.join(", ")}`);
  console.log(`suites=${JSON.stringify(suites)}`);
}
