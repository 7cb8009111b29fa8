import { existsSync, readdirSync, readFileSync } from "node:fs";
import path from "node:path";
import { confchangeCommands } from "./confchange-commands.ts";
import { interactionCommands } from "./interaction/commands.ts";
import { quorumCommands } from "./quorum-commands.ts";
import type { Interpreter } from "./replay.ts";

const ROOT = path.join(import.meta.dirname, "../../..");

/** Our own scenarios, in the format of the recorded tests of etcd's Raft library. */
export const SCENARIOS_DIR: string = path.join(ROOT, "test/raft/scenarios");

/** The commands for the files of each folder; every file starts with a new state. */
export const SUITES: Readonly<Record<string, () => Interpreter>> = {
  quorum: quorumCommands,
  confchange: confchangeCommands,
  interaction: interactionCommands,
};

/** A file to replay. */
export interface GoldenFile {
  /** Folder and file name. */
  readonly name: string;
  readonly suite: string;
  readonly text: string;
}

/** The files of the given suites below `dir`, by name; none when the folder does not exist. */
export function findGoldenFiles(
  dir: string,
  suites: readonly string[] = Object.keys(SUITES),
): readonly GoldenFile[] {
  return suites.flatMap((suite) => {
    const folder = path.join(dir, suite);
    if (!existsSync(folder)) return [];
    return readdirSync(folder, { recursive: true, encoding: "utf8" })
      .filter((file) => path.basename(file).endsWith(".txt"))
      .toSorted()
      .map((file) => ({
        name: `${suite}/${file}`,
        suite,
        text: readFileSync(path.join(folder, file), "utf8"),
      }));
  });
}
