/** One command to run. */
export interface Step {
  /** Arguments. `DIRECTORY`, `ENDPOINT`, `MEMBER` and `ADDED` are replaced; see `Identity`. */
  readonly args: readonly string[];
  readonly stdin?: string;
  readonly env?: Readonly<Record<string, string>>;
  /** Do not add `--endpoints`: the step has its own. */
  readonly ownEndpoints?: boolean;
  /** Compare only the exit code, because the text differs between the tools. */
  readonly exitOnly?: boolean;
  /**
   * An alarm to raise before the command: 1 is NOSPACE, 2 is CORRUPT. The tools themselves cannot
   * raise alarms.
   */
  readonly raise?: 1 | 2;
}

/** Makes a step from a command line, splitting it at its blanks. */
export function step(line: string, more: Omit<Step, "args"> = {}): Step {
  return { args: line === "" ? [] : line.split(" "), ...more };
}

/** Makes a step from each line. */
export function steps(...lines: readonly string[]): Step[] {
  return lines.map((line) => step(line));
}

/** All formats of `--write-out`. */
export const FORMATS = ["simple", "json", "fields", "protobuf", "table"];

/** The same command in every output format, and with `--hex` in those that support it. */
export function inAllFormats(line: string): Step[] {
  return [
    ...FORMATS.map((format) => step(`${line} -w ${format}`)),
    ...["simple", "json", "fields"].map((format) => step(`${line} --hex -w ${format}`)),
  ];
}
