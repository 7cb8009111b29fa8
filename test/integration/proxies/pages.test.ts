import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { runHere } from "../../compat/ctl/in-process.ts";
import { skeinProgram, startServer } from "../../compat/ctl/servers.ts";
import { ROOT } from "../program.ts";
import { startProxy } from "./start-proxy.ts";

const PAGE = readFileSync(path.join(ROOT, "docs/guides/proxies.md"), "utf8");

for (const [at, kind] of (["grpc-proxy", "gateway"] as const).entries()) {
  test(`the commands of ${kind} print what its guide shows`, async (t) => {
    const server = await startServer(skeinProgram());
    t.after(() => server.kill());
    const words = (line: string, proxyEndpoint: string): string[] =>
      line
        .replace(/127\.0\.0\.1:2379(0?)/g, (_, zero) => (zero ? proxyEndpoint : server.endpoint))
        .split(" ");
    const page = PAGE.split("## TCP gateway")[at]!;
    const proxy = await startProxy(
      kind,
      words(/^skein \S+ start (.*)/m.exec(page)![1]!, "127.0.0.1:0"),
    );
    t.after(() => proxy.kill());
    // Commands without endpoints go to the member.
    const endpoints = (line: string) =>
      /--endpoints/.test(line) ? "" : "--endpoints 127.0.0.1:2379 ";
    // The steps with TLS need a second proxy and certificates. The suite `docs` runs them.
    const steps = [...page.matchAll(/^\$ skeinctl (?!.*https:)(.*)\n([^$`]*)/gmu)];
    assert.ok(steps.length >= 2);
    for (const [, line, expected] of steps) {
      const args = ["--command-timeout=60s", ...words(endpoints(line!) + line!, proxy.endpoint)];
      const { stdout, stderr } = await runHere({ args }, args);
      assert.equal(`${stdout.toString()}${stderr.toString()}`, expected, line);
    }
  });
}
