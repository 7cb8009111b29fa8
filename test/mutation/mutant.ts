import {
  cpSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";

/** The root of the original sources. */
export const ROOT = path.join(import.meta.dirname, "..", "..");
/** Everything that the simulator and a server process need. */
const COPIED = [
  "src",
  "scripts",
  "test/sim",
  "test/value-sizes.ts",
  "test/compat/errors/proto-writer.ts",
  "package.json",
];

interface Change {
  readonly file: string;
  readonly find: string;
  readonly put: string;
}

/**
 * A deliberate bug that a test suite must find. Its file begins with a description. Then it has,
 * for each place, a line `=== FILE`, the text to replace, a line `=>` and the new text. A line
 * `Killed by: FILE` in the description names the test file that must find the bug. A line
 * `Worker: FILE` names the worker of the simulation that must, if it is not the suite's usual one.
 * A line `Fires: TEXT` has the message of the assertion that must find the bug. A line
 * `Without: TEXT` turns that assertion off, so that the mutant still tests a suite's own checker.
 */
export interface Mutant {
  readonly name: string;
  readonly what: string;
  /** The test file that must fail, if the description names one. */
  readonly testFile?: string | undefined;
  readonly worker?: string | undefined;
  /** The text that the failure must contain, if the description has one. */
  readonly fires?: string | undefined;
  readonly changes: readonly Change[];
}

/** The harmless mutant of every suite. A suite that kills it would kill any mutant. */
export const CONTROL: Mutant = {
  name: "control",
  what: "Only a comment is added.",
  changes: [
    {
      file: "src/base/assert.ts",
      find: "export function assert(",
      put: "/* This comment changes nothing. */ export function assert(",
    },
  ],
};

/** Reads all mutants in the folder `dir`. */
export function readMutants(dir: string): readonly Mutant[] {
  const files = readdirSync(dir).toSorted();
  return files.map((file) => {
    const text = readFileSync(path.join(dir, file), "utf8");
    const [what, ...places] = text.trimEnd().split("\n=== ");
    const testFile = /^Killed by: (.+)$/mu.exec(what!)?.[1];
    const silenced = Array.from(what!.matchAll(/^Without: (.+)$/gmu), (match) => match[1]!);
    return {
      name: path.basename(file, ".txt"),
      what: what!,
      testFile,
      worker: /^Worker: (.+)$/mu.exec(what!)?.[1],
      fires: /^Fires: (.+)$/mu.exec(what!)?.[1],
      changes: [...places.map(parseChange), ...silenced.map(silencing)],
    };
  });
}

function silencing(message: string): Change {
  const find = "if (!condition";
  const put = `${find} && message !== ${JSON.stringify(message)}`;
  return { file: "src/base/assert.ts", find, put };
}

function parseChange(place: string): Change {
  const [head, put] = place.split("\n=>\n");
  const end = head!.indexOf("\n");
  return { file: head!.slice(0, end), find: head!.slice(end + 1), put: put! };
}

/**
 * Applies the changes and returns the new texts by file. `textOf` returns the original ones.
 * @throws Error when a text to replace does not occur exactly once.
 */
export function applyMutant(
  { name, changes }: Mutant,
  textOf: (file: string) => string,
): ReadonlyMap<string, string> {
  const texts = new Map<string, string>();
  for (const { file, find, put } of changes) {
    const parts = (texts.get(file) ?? textOf(file)).split(find);
    if (parts.length !== 2) {
      throw new Error(`${name}: ${file} has ${parts.length - 1} times: ${find}`);
    }
    texts.set(file, parts.join(put));
  }
  return texts;
}

/** The original text of a source file. */
export function sourceOf(file: string): string {
  return readFileSync(path.join(ROOT, file), "utf8");
}

/**
 * Copies the sources, applies the mutant, calls `use` with the root of the copy, and removes it.
 */
export async function withMutant<T>(mutant: Mutant, use: (root: string) => Promise<T>): Promise<T> {
  const texts = applyMutant(mutant, sourceOf);
  const copy = mkdtempSync(path.join(tmpdir(), "skein-mutant-"));
  try {
    for (const each of COPIED)
      cpSync(path.join(ROOT, each), path.join(copy, each), { recursive: true });
    symlinkSync(path.join(ROOT, "node_modules"), path.join(copy, "node_modules"));
    for (const [file, text] of texts) writeFileSync(path.join(copy, file), text);
    return await use(copy);
  } finally {
    rmSync(copy, { recursive: true, force: true });
  }
}
