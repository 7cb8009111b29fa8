import { writeFileSync } from "node:fs";
import path from "node:path";
import { compileC } from "../../c-compiler.ts";

const SOURCE = path.join(import.meta.dirname, "../../../bench/outage/slow-sync.c");

/** Compiles slow-sync.c into `dir`, and returns the path of the program. It needs Linux. */
export function buildSlowSync(dir: string): string {
  const program = path.join(dir, "slow-sync");
  compileC(["-O", "-pthread", "-o", program, SOURCE]);
  return program;
}

/** Delays the syncs of the programs that are started through `wrapper`. */
export class SlowDisk {
  /** The words to put before a program's command. */
  readonly wrapper: readonly string[];
  readonly #file: string;

  /** Keeps its files in `dir`. */
  constructor(dir: string) {
    this.#file = path.join(dir, "sync-delay");
    this.wrapper = [buildSlowSync(dir), this.#file];
  }

  /** From now on, each sync of a file whose path contains `pathPart` takes `ms` longer. */
  delay(ms: number, pathPart = ""): void {
    writeFileSync(this.#file, `${ms} ${pathPart}`);
  }
}
