import assert from "node:assert/strict";
import { test } from "node:test";
import { redactUrls, redactVariable } from "./secrets.ts";

test("commands, keys, logins and the users of URLs are hidden; other settings are not", () => {
  for (const name of ["ENCRYPTION_KEY_COMMAND", "ENCRYPTION_KEY", "DISCOVERY_USER", "root_pass"]) {
    assert.equal(redactVariable(`ETCD_${name}`, "hunter2"), "<redacted>");
  }
  for (const name of ["KEY_FILE", "INITIAL_CLUSTER_TOKEN", "AUTH_TOKEN_TTL", "NAME"]) {
    assert.equal(redactVariable(`ETCD_${name}`, "a"), "a");
  }
  for (const user of ["ann:hunter2", "token", "ann:a@b", "ann:a/b"]) {
    assert.equal(redactUrls(`{"url":"s3://${user}@host/x"}`), '{"url":"s3://<redacted>@host/x"}');
  }
  for (const text of ["file:///node_modules/@scope/a.js", "http://host:1/a@b", "ann@host"]) {
    assert.equal(redactUrls(text), text);
  }
});
