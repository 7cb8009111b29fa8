// What the commands that examine a cluster take from skeinctl's flags.

import { fromByteString, lossyText, toByteString } from "../../../base/text.ts";
import type { ConnectionFlags } from "../../../doctor/commands.ts";
import { Examiner } from "../../../doctor/node/examiner.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import type { FlagSpec } from "../../common/flags.ts";
import { environmentName } from "../command/environment.ts";
import { GLOBAL_FLAGS } from "../command/global-flags.ts";
import type { Session } from "../command/session.ts";
import type { Invocation } from "../io.ts";

/** The flags that a printed command repeats. A flag that is not listed may hold a secret. */
const REPEATED =
  /^(endpoints|folder|cacert|cert|key|user|password-file|dial-timeout|insecure-.*|discovery-srv.*)$/;

/** The flag `--metrics-urls`. */
export const METRICS_FLAG: FlagSpec = {
  name: "metrics-urls",
  type: "strings",
  fallback: "",
  usage: "the members' --listen-metrics-urls, if their client URLs serve no metrics",
};

/**
 * The flags that lead another command to the same cluster. It may ask for the password. For
 * another shell they include those of the environment, or a command could reach another cluster.
 */
export function connectionFlags(
  { flags, io }: Invocation,
  shell: "same" | "another",
): ConnectionFlags {
  const names = GLOBAL_FLAGS.map(({ name }) => name);
  const inEnvironment = names.filter((name) => io.env[environmentName(name)] !== undefined);
  const textOf = (name: string): string => {
    if (name === "endpoints") return flags.list(name).join(",");
    const hasPassword =
      name === "user" && flags.text("password") + flags.text("password-file") === "";
    return hasPassword ? flags.text(name).split(":")[0]! : flags.shown(name);
  };
  const given = names
    .filter((name) => REPEATED.test(name) && flags.changed(name))
    .filter((name) => shell === "another" || !inEnvironment.includes(name))
    .map((name) => [name, lossyText(textOf(name))] as const);
  return { flags: Object.fromEntries(given), inEnvironment };
}

/** For a command with `METRICS_FLAG`. @throws ToolError for a malformed address. */
export function newExaminer({ flags }: Invocation, session: Session): Examiner {
  const metricsUrls = flags.list(METRICS_FLAG.name).filter(Boolean).map(fromByteString);
  try {
    return new Examiner({
      client: session.clientOptions,
      timeoutMs: session.timeoutMs,
      metricsUrls,
    });
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    throw new ToolError(Exit.badArgs, toByteString(error.message));
  }
}
