import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { ROOT } from "../integration/program.ts";

// These settings give each run its own /tmp and /var/tmp, which systemd deletes at every stop.
const PRIVATE_TMP = /^\s*(PrivateTmp|DynamicUser|TemporaryFileSystem)\s*=/mu;

for (const unit of ["skein.service", "skein-backup.service"]) {
  test(`${unit} keeps data that an operator stores below /var/tmp`, () => {
    assert.doesNotMatch(readFileSync(path.join(ROOT, "deploy", unit), "utf8"), PRIVATE_TMP);
  });

  // A target waits for the units that it wants, unless they have no default dependencies.
  test(`${unit} does not hold up the boot, and stops before a shutdown`, () => {
    const text = readFileSync(path.join(ROOT, "deploy", unit), "utf8");
    assert.match(text, /^DefaultDependencies=no$/mu);
    assert.match(text, /^Conflicts=shutdown.target\nBefore=shutdown.target$/mu);
  });
}

for (const recipe of ["deploy/skein.service", "deploy/compose.yaml", "docs/guides/hosts.md"]) {
  test(`${recipe} compacts the history, which would otherwise end in NOSPACE`, () => {
    const text = readFileSync(path.join(ROOT, recipe), "utf8");
    assert.match(text, /^[^#`]*auto.compaction.retention[:= ]+1h/imu);
  });
}
