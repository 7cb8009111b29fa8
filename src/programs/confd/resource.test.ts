import assert from "node:assert/strict";
import { mkdirSync, mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { test } from "node:test";
import type { Logger } from "../../platform/logger.ts";
import { loadResources } from "./resource.ts";

test("a resource is loaded whatever the case of its extension, also from UTF-16", async () => {
  using dir = mkdtempDisposableSync(`${tmpdir()}/skein-confd-`);
  mkdirSync(`${dir.path}/conf.d`);
  const toml = '\ufeff[template]\r\nsrc = "a"\r\ndest = "/配置"\r\nkeys = ["/app"]\r\n';
  writeFileSync(`${dir.path}/conf.d/app.TOML`, toml, "utf16le");
  const logger = { log: () => assert.fail("there is nothing to warn of") } as unknown as Logger;
  const [resource] = await loadResources(dir.path, "", logger);
  assert.match(resource.dest, /配置$/);
});
