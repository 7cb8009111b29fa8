import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { parse } from "yaml";
import { headings } from "../../scripts/check/tidy/markdown.ts";
import { ROOT } from "../integration/program.ts";

interface Alerts {
  readonly groups: { rules: { alert: string; annotations: { runbook_url?: string } }[] }[];
}

test("each alert links to a heading of the docs", () => {
  const read = (file: string): string => readFileSync(path.join(ROOT, file), "utf8");
  const { groups } = parse(read("deploy/monitoring/alerts.yaml")) as Alerts;
  for (const { alert, annotations } of groups.flatMap(({ rules }) => rules)) {
    const [page, anchor] = annotations.runbook_url?.split("#") ?? [];
    assert.ok(page && anchor, `${alert} has no link`);
    assert.ok(headings(read(page)).has(anchor), `${alert}: no heading #${anchor} in ${page}`);
  }
});
