// Kubernetes publishes an object of every kind, with every field set, as protobuf and as JSON.

import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import { parse } from "yaml";
import { moduleDir } from "../../../scripts/generate/kubernetes-schemas.ts";
import type { LongResult } from "../../../scripts/test/long.ts";
import { inspectValue } from "../../../src/kubernetes/inspect.ts";
import { kubernetesYaml } from "../../../src/kubernetes/yaml.ts";
import { kubernetesObject } from "../../../src/kubernetes/recognize.ts";

/** Compares our YAML of each protobuf file with the JSON file beside it. */
export function run(): Promise<LongResult> {
  const result = { passed: 0, failed: 0 };
  for (const file of globSync(`${moduleDir("api")}/testdata/HEAD/*.pb`)) {
    const json = readFileSync(file.replace(/pb$/, "json"), "utf8");
    const expected = JSON.parse(json) as { metadata?: { managedFields?: unknown } };
    // Options and lists are never stored.
    if (expected.metadata?.managedFields === undefined) continue;
    delete expected.metadata.managedFields;
    try {
      const yaml = kubernetesYaml(kubernetesObject(readFileSync(file, "latin1"))!, true);
      assert.deepEqual(parse(yaml ?? ""), expected);
      const inspection = inspectValue(Buffer.from("/registry/any/name"), readFileSync(file));
      assert.equal(inspection.state, "decoded");
      result.passed++;
    } catch (error) {
      console.log(`FAILED ${file}\n${String(error)}`);
      result.failed++;
    }
  }
  assert.ok(result.passed > 0, "no object was compared");
  return Promise.resolve(result);
}
