// Command lines with flags of each type, and the outputs of the log.

import assert from "node:assert/strict";
import path from "node:path";
import { isDeepStrictEqual } from "node:util";
import type { MemberUrl } from "../../../src/base/address.ts";
import { SETTINGS } from "../../../src/cli/server/flag-table/flag-table.ts";
import { parseCommandLine } from "../../../src/cli/server/flags/go-flags.ts";
import { interpret } from "../../../src/cli/server/flags/interpret.ts";
import { parseGates, type Value } from "../../../src/cli/server/flags/values.ts";
import type { Choices } from "./choices.ts";
import type { Answer, Reader } from "./comparison.ts";
import { ODD_CHARACTERS } from "./urls.ts";

/** Texts that some parser takes for a number. */
export const NUMBERS = [
  ..."0 1 -1 +7 -0 010 08 0x1F 0XfF 0o17 0b11 1_000 0_7 0x_1 1e3 1.0 1.5 .5 5.".split(" "),
  ...[32n, 63n, 64n].flatMap((bits) => [2n ** bits - 1n, 2n ** bits, -(2n ** bits)].map(String)),
];
const NAMES = ["a", "b,a", "a, b", "a,,a", "", "*"];
const VALUES: Readonly<Record<string, readonly string[]>> = {
  name: ["a", "", "-x", "a=b"],
  "pre-vote": ["true", "false", "1", "0", "T", "FALSE", "True", "yes", ""],
  "snapshot-count": NUMBERS,
  "quota-backend-bytes": NUMBERS,
  "max-concurrent-streams": NUMBERS,
  "grpc-keepalive-timeout":
    "0 -0s 1s 1.5h 1h2m3s -5ms .5m 1.s 1µs 1μs 1.9ns 1d 5 1valueOf 2562048h".split(" "),
  "listen-metrics-urls": [
    "http://a:1",
    "http://b:1,http://a:1",
    "HTTP://a:1, http://a:1",
    "unix:///a",
    "",
  ],
  "peer-cert-allowed-cn": NAMES,
  "client-cert-allowed-hostname": NAMES,
  "host-whitelist": NAMES,
  "feature-gates": [
    "",
    "AllAlpha=true",
    "AllAlpha=0",
    "AllBeta=false",
    "LeaseCheckpoint=true",
    "InitialCorruptCheck = T, LeaseCheckpoint=f",
    "Other=true",
  ],
};
const PIECES = [...ODD_CHARACTERS, ...Array.from("__00.,,=+-xe"), ""];

/** A value in the oracle's notation. */
export function asInGo(name: string, value: Value): unknown {
  const { kind } = SETTINGS.find((each) => each.name === name)!;
  if (kind === "duration") return Math.round((value as number) * 1e6) + 0;
  if (kind === "uint32") return [String(value as number)];
  if (kind === "gates") {
    const gates = parseGates(value as string);
    if ("error" in gates) assert.fail(`the parser has accepted invalid gates: ${gates.error}`);
    // etcd 3.7 lacks this gate.
    const { NonBlockingDefrag: _, ...shared } = gates.value;
    return shared;
  }
  if (kind !== "urls") return value;
  return (value as MemberUrl[]).map(({ text }) => text);
}

/** The reason if two answers differ only in the last digit of a duration. */
export function roundingReason(ours: Answer, theirs: Answer): string | undefined {
  const name = "grpc-keepalive-timeout";
  const a = ours.value as Record<string, number> | undefined;
  const b = theirs.value as Record<string, number> | undefined;
  if (!a || !b || !isDeepStrictEqual({ ...a, [name]: 0 }, { ...b, [name]: 0 })) return undefined;
  const isClose = Math.abs(a[name]! - b[name]!) <= 1 + Math.abs(b[name]!) * 1e-15;
  return isClose ? "durations are milliseconds in floating point" : undefined;
}

function generateFlag(c: Choices, name: string): string[] {
  let text = c.pick(VALUES[name]!);
  while (c.chance(0.25)) text = c.mutated(text, PIECES);
  const flag = c.usually("--", ["-", "-", "---", ""]) + name;
  return c.usually(c.pick([[`${flag}=${text}`], [flag, text]]), [[flag], ["--"], ["-"], [""]]);
}

/** Compares the values, also of repeated flags. */
export const COMMAND_LINES: Reader<string[]> = {
  kind: "flags",
  generate(c) {
    const name = c.pick(Object.keys(VALUES));
    return c.several(1, 3, () => generateFlag(c, c.usually(name, Object.keys(VALUES)))).flat();
  },
  read(argv) {
    const line = parseCommandLine(argv);
    if (line.kind !== "flags") throw new Error(JSON.stringify(line));
    const values = [...line.values].map(([name, value]) => [name, asInGo(name, value)] as const);
    return { ...Object.fromEntries(values), leftover: line.leftover.length };
  },
  reasonFor(ours, theirs, argv) {
    const groups = argv.join().match(/AllAlpha|AllBeta/gu) ?? [];
    if (new Set(groups).size < groups.length && "value" in ours && "value" in theirs) {
      return "of a repeated AllAlpha or AllBeta, etcd takes the first and Skein the last";
    }
    if ("value" in ours && theirs.error !== undefined && /[\d.]d/u.test(argv.join())) {
      return "Skein's durations also take days";
    }
    return roundingReason(ours, theirs);
  },
};

/** The oracle's working directory. No generated output can name a file outside it. */
const HERE = "/proc/self/cwd/";
const STANDARD = ["default", "stdout", "stderr", "/dev/null"];
const PREFIXES = [
  "",
  "./",
  ...["", "file:", "file://", "FILE://localhost", "file://a", "x://"].map((each) => each + HERE),
];

/** Compares the files that are created. */
export const LOG_OUTPUTS: Reader<string[]> = {
  kind: "log-outputs",
  generate(c) {
    const pieces = ["", "%20", "%41", "%", "?", "#", ":", " ", "+", "é", "\t"];
    const file = (): string => c.pick(PREFIXES) + c.mutated("a.log", pieces);
    return [...new Set(c.several(1, 2, () => (c.chance(0.3) ? c.pick(STANDARD) : file())))];
  },
  read(outputs) {
    const readFile = (): string => JSON.stringify({ "log-outputs": outputs });
    const outcome = interpret(["--config-file=x"], { env: {}, readFile, hasMember: () => false });
    if (outcome.kind !== "run") throw new Error(JSON.stringify(outcome));
    const files = outcome.log.outputs.filter((output) => !STANDARD.includes(output));
    return [...new Set(files.map((file) => path.resolve(HERE, file).slice(HERE.length)))].sort();
  },
};
