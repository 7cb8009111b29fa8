import assert from "node:assert/strict";
import { lookup as systemLookup } from "node:dns";
import { once } from "node:events";
import { mkdtempDisposableSync, readFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo, LookupFunction } from "node:net";
import { tmpdir } from "node:os";
import { test } from "node:test";
import tls from "node:tls";
import { TestAuthority } from "../../../platform/node/testing/authority.ts";
import { DEFINITION } from "../store/records.ts";
import { runProbe } from "./probes.ts";

test("each probe uses the given resolver, and ends even if that never answers", async () => {
  for (const fields of [
    { TCP: "h.invalid:1" },
    { TCP: "h.invalid:1", TCPUseTLS: true },
    { HTTP: "http://h.invalid" },
    { HTTP: "https://h.invalid" },
    { GRPC: "h.invalid:1" },
    { GRPC: "h.invalid:1", GRPCUseTLS: true },
  ]) {
    const limit = new AbortController();
    const lookup: LookupFunction = () => queueMicrotask(() => limit.abort());
    const { Status, Output } = await runProbe(DEFINITION(fields, ""), {
      signal: limit.signal,
      lookup,
    });
    assert.match(`${Status} ${Output}`, /^critical .*: timeout$/);
  }
});

test("a listen address means this host, and only the same host gets the headers", async (t) => {
  const listen = async (): Promise<number> => {
    const server = createServer(({ url, headers }, response) =>
      response
        .writeHead(url === "/" ? 200 : 302, { location: `/${url}` })
        .end(headers["x-a"] ?? "none"),
    );
    t.after(() => void server.close());
    await once(server.listen(0, "127.0.0.1"), "listening");
    return (server.address() as AddressInfo).port;
  };
  const port = await listen();
  const other = await listen();
  for (const [fields, ending] of [
    [{ TCP: `[::]:${port}` }, "Success"],
    [{ HTTP: `http://:${port}` }, "secret"],
    [{ HTTP: `http://127.0.0.1:${port}/127.0.0.1:${other}` }, "secret"],
    [{ HTTP: `http://127.0.0.1:${port}/localhost:${other}` }, "none"],
  ] as const) {
    const definition = DEFINITION({ ...fields, Header: { "X-A": ["secret"] } }, "");
    const { Output } = await runProbe(definition, { signal: t.signal, lookup: systemLookup });
    assert.ok(Output.endsWith(ending), Output);
  }
});

test("TCPUseTLS verifies the server, whatever protocol that speaks", async (t) => {
  using dir = mkdtempDisposableSync(`${tmpdir()}/skein-probe-`);
  const { certFile, keyFile } = await (await TestAuthority.create(dir.path)).issue("server");
  const pair = { cert: readFileSync(certFile), key: readFileSync(keyFile) };
  const server = tls.createServer({ ...pair, ALPNProtocols: ["postgresql"] });
  t.after(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const TCP = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  for (const [TLSSkipVerify, result] of [
    [true, /^passing TCP\+TLS connect .*: Success$/],
    [false, /^critical .*unknown authority/],
  ] as const) {
    const definition = DEFINITION({ TCP, TCPUseTLS: true, TLSSkipVerify }, "");
    const dialing = { signal: t.signal, lookup: systemLookup };
    const { Status, Output } = await runProbe(definition, dialing);
    assert.match(`${Status} ${Output}`, result);
  }
});
