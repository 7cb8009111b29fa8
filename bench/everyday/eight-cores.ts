/** Runs a server with the defaults of a larger machine. */
import { availableParallelism } from "node:os";
import path from "node:path";
import type { StartOptions } from "../servers.ts";

/** The words that label a figure of a server from `seeingEightCores`. */
export const EIGHT_CORES = `with the defaults of 8 cores, measured on ${availableParallelism()}`;

/** Makes Skein or etcd see eight cores. It sets no flag, so the server's own defaults apply. */
export function seeingEightCores(server: StartOptions): StartOptions {
  const preload = `--require=${path.join(import.meta.dirname, "eight-cores.cjs")}`;
  const nodeArgs = [...(server.nodeArgs ?? []), preload];
  return { ...server, nodeArgs, env: { ...server.env, GOMAXPROCS: "8" } };
}
