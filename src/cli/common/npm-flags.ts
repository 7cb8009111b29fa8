import { Exit, ToolError } from "../../base/terminal/exit.ts";
import type { FlagSet } from "./flags.ts";

/**
 * Flag names that are also npm settings, so their variables may come from an `.npmrc`. The setting
 * `dry-run` is left out on purpose: a command that lost this flag would write.
 */
const NPM_SETTINGS: readonly string[] = ["prefix", "key", "cert", "depth", "force", "yes"];

/**
 * `npm run SCRIPT --flag` keeps the flag for npm, and passes it on only as `npm_config_flag`. The
 * command would then run without it, perhaps against the wrong cluster.
 * @throws ToolError if npm has taken one of `flags` from the command line of `script`.
 */
export function refuseFlagsTakenByNpm(
  script: string,
  flags: FlagSet,
  env: Readonly<Record<string, string | undefined>>,
): void {
  if (env["npm_lifecycle_event"] !== script) return;
  const isTaken = (name: string): boolean =>
    !NPM_SETTINGS.includes(name) &&
    !flags.changed(name) &&
    // npm reads `--no-x` as `--x=false`.
    env[`npm_config_${name.replace(/^no-/, "").replaceAll("-", "_")}`] !== undefined;
  const taken = flags.specs.find(({ name }) => isTaken(name));
  if (taken === undefined) return;
  const remedy = `Put -- before the arguments: npm run ${script} -- ARGUMENTS`;
  throw new ToolError(Exit.badArgs, `npm did not pass on --${taken.name}. ${remedy}`);
}
