// Configuration files: YAML's scalars, styles, anchors, merges, documents and line ends.

import { SETTINGS } from "../../../src/cli/server/flag-table/flag-table.ts";
import { readConfigFile } from "../../../src/cli/server/flags/config-file.ts";
import { defaultValue } from "../../../src/cli/server/flags/values.ts";
import type { Choices } from "./choices.ts";
import type { Answer, Reader } from "./comparison.ts";
import { asInGo, NUMBERS, roundingReason } from "./flags.ts";

const COMPARED = (
  "name initial-cluster-token snapshot-count quota-backend-bytes grpc-keepalive-timeout pre-vote " +
  "trusted-ca-file client-cert-auth client-crl-file client-cert-allowed-cn " +
  "peer-trusted-ca-file peer-client-cert-auth peer-crl-file peer-cert-allowed-cn"
).split(" ");

const BOOLEANS = "true false yes No ON off y N tRUE".split(" ");
const STRINGS = [
  ..."a e1 E5 . _1 1:30 2024-01-01 2024-01-01T10:00:00Z 10.0.0.1 1e999 0x = a#b a:b é -a".split(
    " ",
  ),
  "a b",
  "''",
  "'it''s'",
  '"1"',
  '"\\x41\\u00e9\\t"',
  "!!str 1",
  "!x 1",
  "!!binary YQ==",
  '"a"#c',
  '"a,\nb"',
  "'a\n\n b'",
  '"a\\\nb"',
  "a\n      b",
  "|\n      a\n",
  ">-\n      a\n      b",
];
const ANY = [
  ...BOOLEANS,
  ...STRINGS,
  ...NUMBERS,
  "",
  "~",
  "null",
  "[]",
  "{}",
  "*none",
  "'a",
  "[a",
  "a: b",
  "@a",
  "!!int '1'",
];

function scalar(c: Choices, fitting: readonly string[]): string {
  const text = c.usually(c.pick(fitting), ANY);
  const isMutated = /^[\w.+-]+$/u.test(text) && c.isOdd();
  return isMutated ? c.mutated(text, Array.from("_0.e+x")) : text;
}

function list(c: Choices): string {
  const items = c.several(0, 3, () =>
    c.usually(c.pick(["a", "'b'", "e1", "a:1"]), ["~", "1", "[]"]),
  );
  const gap = c.pick(["", " ", "\n", "\n  ", "\n\t", " # c\n", "\n    "]);
  const dash = c.pick(["\n  - ", "\n    - "]);
  return c.usually(
    c.pick([`[${gap}${items.join(`,${gap}`)}${gap}]`, items.map((item) => dash + item).join("")]),
    ANY,
  );
}

function entry(c: Choices, values: Readonly<Record<string, () => string>>): string {
  const key = c.pick(Object.keys(values));
  const written = key === "<<" ? key : c.usually(key, [key.toUpperCase(), `"${key}"`, `${key} `]);
  const end = c.usually("", [" # c", " ", "\t", "\n", "\n# c"]);
  return `${written}:${c.usually(" ", ["\t", "  "])}${values[key]!()}${end}`;
}

function securityBlock(c: Choices): string {
  const values = {
    "trusted-ca-file": () => scalar(c, STRINGS),
    "client-cert-auth": () => scalar(c, BOOLEANS),
    "allowed-cn": () => list(c),
    "<<": () => c.pick(["*one", "[*one, *two]", "[*two, *one]"]),
  };
  const block = c.several(1, 3, () => `\n  ${entry(c, values)}`).join("");
  return c.usually(block, [
    "*one",
    "",
    "true",
    "a",
    "\n  - client-cert-auth: true",
    '{"client-cert-auth":true}',
  ]);
}

function generate(c: Choices): string {
  const values = {
    name: () => scalar(c, STRINGS),
    "initial-cluster-token": () => scalar(c, STRINGS),
    "snapshot-count": () => scalar(c, NUMBERS),
    "quota-backend-bytes": () => scalar(c, NUMBERS),
    "grpc-keepalive-timeout": () => scalar(c, NUMBERS),
    "pre-vote": () => scalar(c, BOOLEANS),
    "client-transport-security": () => securityBlock(c),
    "peer-transport-security": () => securityBlock(c),
    ClientTLSInfo: () => "{CRLFile: a}",
    peertlsinfo: () => "{crlfile: b}",
    unknown: () => c.pick(ANY),
  };
  const lines = [
    "one: &one {trusted-ca-file: one, client-cert-auth: true}",
    "two: &two {trusted-ca-file: two}",
    ...c.several(1, 4, () => entry(c, values)),
  ];
  const start = c.usually("", ["---\n", "\ufeff", "%YAML 1.1\n---\n", "# c\n"]);
  const end = c.usually("\n", ["", "\n---\n", "\n...\n", "\n---\nname: second\n"]);
  return (start + lines.join("\n") + end).replaceAll("\n", c.usually("\n", ["\r\n", "\r"]));
}

/** Compares settings of each type and depth. */
export const CONFIG_FILES: Reader<string> = {
  kind: "config-files",
  generate,
  read(text) {
    const file = readConfigFile(text);
    if ("error" in file) throw new Error(file.error);
    const flags = SETTINGS.filter(({ name }) => COMPARED.includes(name));
    return Object.fromEntries(
      flags.map((flag) => [
        flag.name,
        asInGo(flag.name, file.values.get(flag.name) ?? defaultValue(flag)),
      ]),
    );
  },
  reasonFor(ours, theirs, text) {
    if (/\s(?:0b\+1|-0\.|-\.0)/u.test(text))
      return "Go reads 0b+1 as a number, and -0. as a negative one";
    if (theirs.error === "invalid peer-transport-security")
      return "this block may be empty, like all others";
    if (theirs.error?.includes("found a tab character")) return "tabs may indent inside brackets";
    const line = /line (\d+): found character that cannot start/u.exec(theirs.error ?? "")?.[1];
    if (text.split(/\r\n?|\n/u)[Number(line) - 1] === "\t") return "an empty line may have a tab";
    const withoutLists = ({ value }: Answer): string | undefined =>
      JSON.stringify(
        value,
        COMPARED.filter((name) => !name.endsWith("allowed-cn")),
      );
    if (
      /ALLOWED-CN|-SECURITY/u.test(text) &&
      text.includes("~") &&
      withoutLists(ours) === withoutLists(theirs)
    ) {
      return "under two spellings of one key, Go fills an empty list item from the earlier list";
    }
    return roundingReason(ours, theirs);
  },
};
