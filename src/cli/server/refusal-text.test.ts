import assert from "node:assert/strict";
import { test } from "node:test";
import { parseUrl } from "../../base/address.ts";
import { remedyLine } from "../common/terminal-errors.ts";
import { FLAGS } from "./flag-table/flag-table.ts";
import { interpret } from "./flags/interpret.ts";
import { refusalText } from "./refusal-text.ts";

const CORRECTIONS = [
  ["127.0.0.1:2379", "http://127.0.0.1:2379"],
  ["localhost:2379", "http://localhost:2379"],
  ["etcd-1.example:2379", "http://etcd-1.example:2379"],
  ["[::1]:2379", "http://[::1]:2379"],
  [":2379", "http://127.0.0.1:2379"],
  ["2379", "http://127.0.0.1:2379"],
  ["10.0.0.1", "http://10.0.0.1:PORT"],
] as const;

function refusalOf(argv: readonly string[], env = {}): string {
  const outcome = interpret(argv, { env, readFile: () => "", hasMember: () => false });
  assert.ok("message" in outcome, `${argv.join()} is refused`);
  return refusalText(outcome, argv);
}

test("each flag and variable that takes URLs says that the scheme is missing", () => {
  const names = FLAGS.map(({ name }) => name).filter((name) => name.endsWith("-urls"));
  for (const name of [...names, "standby-of", "initial-cluster"]) {
    const variable = `ETCD_${name.toUpperCase().replaceAll("-", "_")}`;
    const member = name === "initial-cluster" ? "default=" : "";
    for (const [given, meant] of CORRECTIONS) {
      const value = `${member}http://127.0.0.1:1,${member}${given}`;
      for (const text of [refusalOf([`--${name}`, value]), refusalOf([], { [variable]: value })]) {
        assert.ok(text.includes(`scheme is missing in "${given}". Write ${meant},`), text);
      }
    }
  }
});

test("skeinctl and skeinutl give the same advice", () => {
  for (const [given, meant] of CORRECTIONS) {
    const parsed = parseUrl(given);
    assert.ok("error" in parsed);
    assert.ok(remedyLine(parsed.error, "skeinctl member add", []).includes(meant), given);
  }
});

test("a wrong scheme is not called missing", () => {
  assert.doesNotMatch(refusalOf(["--listen-client-urls=tcp://127.0.0.1:2379"]), /is missing/);
});
