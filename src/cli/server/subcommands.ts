import type { ProgramCommand } from "../programs/command.ts";

/** A program that runs as `skein NAME`, instead of the server. */
export interface Subcommand {
  /** The same as `COMMAND.name`. */
  readonly name: string;
  /** One sentence for `skein --help`. */
  readonly summary: string;
  load(): Promise<{ readonly COMMAND: ProgramCommand }>;
}

/** The subcommands of `skein`. Invariant: this file has no static import of values. */
export const SUBCOMMANDS: readonly Subcommand[] = [
  // Keep the table sorted by name.
  {
    name: "backup",
    summary: "Store snapshots and every change in a directory or S3.",
    load: () => import("../programs/backup.ts"),
  },
  {
    name: "confd",
    summary: "Keep configuration files up to date from keys and templates.",
    load: () => import("../programs/confd.ts"),
  },
  {
    name: "consul",
    summary: "Serve Consul's HTTP API and DNS, with health checks.",
    load: () => import("../programs/consul.ts"),
  },
  {
    name: "gateway",
    summary: "Forward TCP connections to the members of a cluster.",
    load: () => import("../programs/gateway.ts"),
  },
  {
    name: "grpc-proxy",
    summary: "Serve a cluster's API, with merged watches and a cache.",
    load: () => import("../programs/grpc-proxy.ts"),
  },
  {
    name: "metad",
    summary: "Serve each host its own metadata, by its IP address.",
    load: () => import("../programs/metad.ts"),
  },
  {
    name: "v2-proxy",
    summary: "Serve etcd's v2 API, and store its keys in a v3 cluster.",
    load: () => import("../programs/v2-proxy.ts"),
  },
  {
    name: "zookeeper",
    summary: "Serve ZooKeeper's client protocol.",
    load: () => import("../programs/zookeeper.ts"),
  },
];
