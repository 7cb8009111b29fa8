// Which changes the arguments of `changes` select.

import { byteText } from "../../../base/text.ts";
import { isInNamespace, REGISTRY_PREFIX, registryPrefix } from "../../../kubernetes/keys.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import type { FlagSet, FlagSpec } from "../../common/flags.ts";
import type { Span } from "../../../offline/backup/span.ts";
import { boundedFlag } from "../command/key-args.ts";
import { lacksDate, parsePeriod, type Period, TIME_FORMS } from "../../../offline/backup/times.ts";

function text(name: string, usage: string, fallback = ""): FlagSpec {
  return { name, type: "string", fallback, usage };
}

/** The flags that `selectionOf` reads, apart from `--from`. */
export const SELECTION_FLAGS: readonly FlagSpec[] = [
  text("at", "with --from: only this day, minute or second, such as 03:12 or 2026-01-02T03:12:30Z"),
  text("since", "with --from: the first time to show, or an age such as 10m"),
  text("until", "with --from: the last time to show, or an age"),
  { name: "from-revision", type: "int64", fallback: "0", usage: "the first revision to show" },
  { name: "to-revision", type: "int64", fallback: "0", usage: "the last revision to show" },
  text("namespace", "only this Kubernetes namespace and its objects"),
  text("registry-prefix", "the --etcd-prefix of the Kubernetes API server", REGISTRY_PREFIX),
  { name: "prefix", type: "bool", fallback: "false", usage: "no effect: the argument is a prefix" },
];

/** A span, and the keys in it. */
export interface Selection {
  readonly span: Span;
  /** All wanted keys begin with this byte string. */
  readonly prefix: string;
  readonly wants: (key: Uint8Array) => boolean;
}

function refuse(message: string): never {
  throw new ToolError(Exit.badArgs, message);
}

/** An end that has no date takes it from the other end. */
function periodOf(flags: FlagSet, nowMs: number): Period {
  const [at, since, until] = ["at", "since", "until"].map((name) => {
    if (!flags.changed(name)) return undefined;
    if (!flags.changed("from")) {
      const remedy = "Add --from with the target of a skein backup, or use --from-revision.";
      refuse(`--${name} needs a backup, because a cluster stores no times. ${remedy}`);
    }
    return parsePeriod(flags.text(name), nowMs) ?? refuse(`--${name} must be ${TIME_FORMS}`);
  });
  if (at && (since || until)) refuse("give either --at, or --since and --until");
  if (at && at[0] === at[1]) refuse("--at takes a time or a day; for an age, use --since");
  if (!since || !until) return at ?? [since?.[0] ?? 0, until?.[1] ?? Infinity];
  const first = flags.text("since");
  const last = flags.text("until");
  const byMs = lacksDate(last) ? nowMs : Math.min(nowMs, until[1]);
  const [fromMs] = parsePeriod(first, nowMs, { byMs })!;
  return [fromMs, parsePeriod(last, nowMs, { fromMs })![1]];
}

function spanOf(flags: FlagSet, nowMs: number): Span {
  const [sinceMs, untilMs] = periodOf(flags, nowMs);
  if (sinceMs > untilMs) refuse("--since is later than --until; swap them");
  const fromRevision = boundedFlag(flags, "from-revision", 0);
  const toRevision = boundedFlag(flags, "to-revision", 0) || Infinity;
  if (fromRevision > toRevision) refuse("--from-revision is greater than --to-revision");
  return { fromRevision, toRevision, sinceMs, untilMs };
}

/** @throws ToolError if the arguments are invalid. */
export function selectionOf(args: readonly string[], flags: FlagSet, nowMs: number): Selection {
  if (args.length > 1) refuse("changes takes at most one prefix");
  const namespace = flags.changed("namespace") ? flags.text("namespace") : null;
  if (namespace === "") refuse("--namespace is empty");
  const registry = registryPrefix(flags.text("registry-prefix"));
  const prefix = args[0] ?? (namespace === null ? "" : registry);
  const wants = (bytes: Uint8Array): boolean => {
    const key = byteText(bytes);
    // A restore stores its bump of the revision as a change without a key.
    if (key === "" || !key.startsWith(prefix)) return false;
    return namespace === null || isInNamespace(key, namespace, registry);
  };
  return { span: spanOf(flags, nowMs), prefix, wants };
}
