// The flags of etcd 3.4 to 3.6 that etcd 3.7 has removed, and what becomes of each. The server,
// `skeinctl migrate plan` and the reference page all use this table.
// Invariant: a flag that restricts access or protects data is never `ignored`.

import type { FeatureGates } from "../../../replica/config.ts";
import type { FlagKind, FlagSyntax } from "./flag-spec.ts";

/** What Skein does with an old flag. */
export type Fate =
  /** It sets the flag `to`. It is an error to give the two different values. */
  | { readonly kind: "renamed"; readonly to: string }
  /** It sets the flag `to`, to `value` or else to its own value, unless that flag is given too. */
  | { readonly kind: "fallback"; readonly to: string; readonly value?: string }
  | { readonly kind: "gate"; readonly gate: keyof FeatureGates }
  | { readonly kind: "ignored"; readonly reason: string }
  | { readonly kind: "refused"; readonly remedy: string };

/** A flag that etcd has removed. Its default turns it off. */
export interface OldFlag extends FlagSyntax {
  /** The last release of etcd that has the flag. */
  readonly lastRelease: "3.4" | "3.5" | "3.6";
  readonly fate: Fate;
}

/** The flags that etcd 3.6 also accepts with the prefix `experimental-`. */
const ONCE_EXPERIMENTAL = [
  "bootstrap-defrag-threshold-megabytes",
  "compact-hash-check-time",
  "compaction-batch-limit",
  "compaction-sleep-interval",
  "corrupt-check-time",
  "distributed-tracing-address",
  "distributed-tracing-instance-id",
  "distributed-tracing-sampling-rate",
  "distributed-tracing-service-name",
  "downgrade-check-time",
  "enable-distributed-tracing",
  "memory-mlock",
  "peer-skip-client-san-verification",
  "warning-apply-duration",
  "warning-unary-request-duration",
  "watch-progress-notify-interval",
];

const GATES: Readonly<Record<string, keyof FeatureGates>> = {
  "experimental-compact-hash-check-enabled": "CompactHashCheck",
  "experimental-enable-lease-checkpoint": "LeaseCheckpoint",
  "experimental-enable-lease-checkpoint-persist": "LeaseCheckpointPersist",
  "experimental-initial-corrupt-check": "InitialCorruptCheck",
  "experimental-stop-grpc-service-on-defrag": "StopGRPCServiceOnDefrag",
  "experimental-txn-mode-write-with-shared-buffer": "TxnModeWriteWithSharedBuffer",
};

const PROXY_TIMES = [
  "proxy-dial-timeout",
  "proxy-failure-wait",
  "proxy-read-timeout",
  "proxy-refresh-interval",
  "proxy-write-timeout",
];

function old(
  name: string,
  kind: FlagKind,
  lastRelease: OldFlag["lastRelease"],
  fate: Fate,
): OldFlag {
  const defaultText = kind === "bool" ? "false" : "";
  return { name, kind, defaultText, fileKey: [name], choices: [], lastRelease, fate };
}

function ignored(reason: string): Fate {
  return { kind: "ignored", reason };
}

const WITHOUT_SUCCESSOR: readonly OldFlag[] = [
  old(
    "discovery",
    "string",
    "3.6",
    ignored("v2 discovery cannot bootstrap a member, so its data must already exist."),
  ),
  old("discovery-proxy", "string", "3.6", ignored("Skein does not use v2 discovery.")),
  old("experimental-enable-v2v3", "string", "3.5", {
    kind: "refused",
    remedy:
      "Skein's --enable-v2 stores v2 keys in another layout. Save the v2 keys while etcd runs, " +
      "remove this flag, and write them again with --enable-v2.",
  }),
  old("log-package-levels", "string", "3.4", ignored("--log-level applies to the whole log.")),
  old(
    "next-cluster-version-compatible",
    "bool",
    "3.4",
    ignored("Skein always opens the data of etcd 3.5, and joins its clusters."),
  ),
  {
    ...old("proxy", "enum", "3.5", {
      kind: "refused",
      remedy:
        'For a proxy, run "skein gateway", "skein grpc-proxy" or "skein v2-proxy". ' +
        "For a member, remove this flag.",
    }),
    defaultText: "off",
    choices: ["off", "on", "readonly"],
  },
  ...PROXY_TIMES.map((name) => old(name, "uint", "3.5", ignored("A member is never a proxy."))),
];

/** The old flags, sorted by name. A renamed one has the type of its successor among `current`. */
export function oldFlags(current: readonly FlagSyntax[]): readonly OldFlag[] {
  const renamed = (to: string, lastRelease: OldFlag["lastRelease"]): OldFlag => {
    const { kind } = current.find(({ name }) => name === to)!;
    return old(`experimental-${to}`, kind, lastRelease, { kind: "renamed", to });
  };
  return [
    ...ONCE_EXPERIMENTAL.map((name) => renamed(name, "3.6")),
    renamed("backend-bbolt-freelist-type", "3.4"),
    {
      ...renamed("snapshot-catchup-entries", "3.6"),
      fileKey: ["experimental-snapshot-catch-up-entries"],
    },
    old("debug", "bool", "3.4", { kind: "fallback", to: "log-level", value: "debug" }),
    old("log-output", "sortedList", "3.4", { kind: "fallback", to: "log-outputs" }),
    ...Object.entries(GATES).map(([name, gate]) =>
      old(name, "bool", "3.6", { kind: "gate", gate }),
    ),
    ...WITHOUT_SUCCESSOR,
  ].sort((a, b) => (a.name < b.name ? -1 : 1));
}
