import type { ToolCommand } from "../tools/command.ts";

/** A program that runs as `skein NAME`, instead of the server. */
export interface Subcommand {
  /** The same as `COMMAND.name`. */
  readonly name: string;
  /** One sentence for `skein --help`. */
  readonly summary: string;
  load(): Promise<{ readonly COMMAND: ToolCommand }>;
}

/** The subcommands of `skein`. Invariant: this file has no static import of values. */
export const SUBCOMMANDS: readonly Subcommand[] = [
  // Keep the table sorted by name.
  {
    name: "backup",
    summary: "Store snapshots and every change in a directory or S3.",
    load: () => import("../tools/backup.ts"),
  },
  {
    name: "confd",
    summary: "Keep configuration files up to date from keys and templates.",
    load: () => import("../tools/confd.ts"),
  },
  {
    name: "gateway",
    summary: "Forward TCP connections to the members of a cluster.",
    load: () => import("../tools/gateway.ts"),
  },
  {
    name: "grpc-proxy",
    summary: "Serve a cluster's API, with merged watches and a cache.",
    load: () => import("../tools/grpc-proxy.ts"),
  },
  {
    name: "metad",
    summary: "Serve each host its own metadata, by its IP address.",
    load: () => import("../tools/metad.ts"),
  },
  {
    name: "v2-proxy",
    summary: "Serve etcd's v2 API, and store its keys in a v3 cluster.",
    load: () => import("../tools/v2-proxy.ts"),
  },
];
