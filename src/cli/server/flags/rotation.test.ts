import assert from "node:assert/strict";
import { test } from "node:test";
import { memberConfig } from "../../../replica/config.ts";
import { interpret } from "./interpret.ts";

const ON = ["--enable-log-rotation", "--log-outputs=stderr,a.log"];
const run = (...flags: string[]) =>
  interpret(flags, { env: {}, readFile: () => "", hasMember: () => false });
const withJson = (json: string) => run(...ON, `--log-rotation-config-json=${json}`);

test("the rotation config is read as etcd reads it", () => {
  const rotation = {
    maxSizeBytes: 100 * 2 ** 20,
    maxAgeMs: 86_400_000,
    maxBackups: 0,
    compress: true,
  };
  const result = withJson('{"MaxAge":1,"compress":true,"maxbackups":null,"other":1}');
  assert.partialDeepStrictEqual(result, { log: { rotation } });
  const { auditLogRotation } = memberConfig({ dataDir: "data" });
  assert.partialDeepStrictEqual(run(), { log: { rotation: null }, config: { auditLogRotation } });
});

test("bad rotation settings stop the start", () => {
  for (const [result, pattern] of [
    [withJson("{"), /^improperly formatted log rotation config: /],
    [withJson('{"maxsize":true}'), /^invalid log rotation config: maxsize/],
    [withJson("[]"), /^invalid log rotation config: /],
    [run("--enable-log-rotation", "--log-outputs=a,b"), /requires a single file path/],
    [run("--audit-log-max-size=100"), /give a unit/],
  ] as const) {
    assert.match(result.kind === "invalid" ? result.message : result.kind, pattern);
  }
});
