import assert from "node:assert/strict";
import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { test } from "node:test";
import { inspect } from "node:util";
import { resolveAddress } from "./address-options.ts";
import { Client, type ClientOptions } from "./index.ts";
import { optionsFromEnv } from "./node-environment.ts";
import { FakeCluster } from "./testing/fake-cluster.ts";

/** A client that dials nothing real. */
const open = (options: ClientOptions): Client =>
  new Client({ ...options, platform: new FakeCluster(0) });

test("a URL has one scheme, one login and several hosts", () => {
  assert.deepEqual(resolveAddress({ url: "HTTPS://a%40b:p@s%2C/s:%25密@a:1, [::1]:2,c/" }), {
    endpoints: ["https://a:1", "https://[::1]:2", "https://c"],
    auth: { username: "a@b", password: "p@s,/s:%密" },
  });
  assert.deepEqual(resolveAddress({ url: "http://a:1" }), { endpoints: ["http://a:1"] });
});

test("no error has the password of a URL or of an endpoint", () => {
  const url = "https://app:hunter2@host";
  const cases: [ClientOptions, RegExp][] = [
    [{ endpoints: url }, /use the option url/],
    [{ endpoints: ["a:1", "app:hunter2@host:1"] }, /use the option url/],
    [{ endpoints: "https://app:hunter2,x@host" }, /use the option url/],
    [{ readReplicas: url }, /use the option url/],
    [{ clusters: [url] }, /use the option url/],
    [{ clusters: url as never }, /clusters must be an array/],
    [{ url: "https://app:hunter2" }, /must have the form/],
    [{ url: "https://hunter2@host" }, /must have the form/],
    [{ url: "etcd://app:hunter2@host" }, /must have the form/],
    [{ url: `${url}/prefix` }, /must have the form/],
    [{ url: `${url},` }, /must have the form/],
    [{ url: `${url}:0` }, /no valid port/],
    [{ url: "https://app:hunter2%@host" }, /%25/],
    [{ url: `${url},${url}` }, /only once/],
    [{ url: `${url},app:hunter2@b` }, /only once/],
    [{ url: `https://a:1,${url}` }, /only once/],
    [{ url, endpoints: "a:1" }, /not both/],
    [{ url, auth: { username: "a", password: "b" } }, /not both/],
  ];
  for (const [options, expected] of cases) {
    assert.throws(
      () => open(options),
      (error) => expected.test(String(error)) && !inspect(error).includes("hunter2"),
      JSON.stringify(options),
    );
  }
});

test("an address from an unset variable is an error, and not the default", () => {
  for (const name of ["endpoints", "url", "clusters"]) {
    assert.throws(() => open({ [name]: undefined }), new RegExp(`${name} is undefined`));
    assert.throws(() => open({ [name]: "" }));
  }
  assert.throws(() => new Client(undefined), /url is undefined/);
  const platform = new FakeCluster(0);
  assert.throws(() => Client.fromEnv({ platform }, { ETCDCTL_ENDPOINTS: "" }), /is empty/);
  assert.throws(() => Client.fromEnv({ platform }, { ETCDCTL_DISCOVERY_SRV: "a" }), /cannot use/);
});

test("etcdctl's variables give the options, and the caller's own win", () => {
  const env = {
    ETCDCTL_ENDPOINTS: "a:1,b:2",
    ETCDCTL_USER: "ann:se:cret",
    ETCDCTL_CACERT: "ca",
    ETCDCTL_CERT: "cert",
    ETCDCTL_KEY: "key",
    ETCDCTL_DIAL_TIMEOUT: "1.5s",
    ETCDCTL_COMMAND_TIMEOUT: "1m",
    ETCDCTL_PASSWORD: "",
  };
  const tls = { caFile: "ca", certFile: "cert", keyFile: "key" };
  const shared = { tls, connectTimeoutMs: 1500, timeoutMs: 60_000 };
  const auth = { username: "ann", password: "se:cret" };
  assert.deepEqual(optionsFromEnv({}, env), { ...shared, endpoints: "a:1,b:2", auth });
  const own = { url: "https://bob:other@c", timeoutMs: 1 };
  assert.deepEqual(optionsFromEnv(own, env), { ...shared, ...own });
  assert.deepEqual(optionsFromEnv({}, {}), {});
  assert.deepEqual(optionsFromEnv({}, { ETCDCTL_INSECURE_TRANSPORT: "false" }), { tls: {} });
  assert.deepEqual(optionsFromEnv({}, { ETCDCTL_AUTH_JWT_TOKEN: "t" }), { token: "t" });
  assert.throws(() => optionsFromEnv({}, { ETCDCTL_USER: "ann" }), /needs ETCDCTL_PASSWORD/);
  assert.throws(() => optionsFromEnv({}, { ETCDCTL_DIAL_TIMEOUT: "5" }), /DIAL_TIMEOUT: .* unit/);
  assert.throws(() => optionsFromEnv({}, { ETCDCTL_USER: "a:\ufffd" }), /not valid UTF-8/);
});

test("the variables can name a password file", () => {
  using dir = mkdtempDisposableSync(`${tmpdir()}/skein-password-`);
  writeFileSync(`${dir.path}/password`, "\ufeffsecret\r\n");
  const env = { ETCDCTL_USER: "a:b", ETCDCTL_PASSWORD_FILE: `${dir.path}/password` };
  assert.deepEqual(optionsFromEnv({}, env), { auth: { username: "a:b", password: "secret" } });
});

test("a URL object is refused with the remedy", () => {
  const url = new URL("http://app:hunter2@127.0.0.1:1");
  assert.throws(() => new Client(url as never).close(), /^TypeError: pass the URL as a string$/);
});

test("options that are undefined or partial keep the variables' TLS and login", () => {
  const env = { ETCDCTL_USER: "ann:secret", ETCDCTL_CACERT: "ca", ETCDCTL_COMMAND_TIMEOUT: "1s" };
  const unset = { tls: undefined, auth: undefined, timeoutMs: undefined };
  assert.deepEqual(optionsFromEnv(unset as never, env), optionsFromEnv({}, env));
  const tls = { serverName: "db", caFile: undefined };
  assert.deepEqual(optionsFromEnv({ tls } as never, env).tls, { caFile: "ca", serverName: "db" });
  const unverified = { ...env, ETCDCTL_INSECURE_SKIP_TLS_VERIFY: "true" };
  assert.deepEqual(optionsFromEnv({ tls: { ca: "pem" } }, unverified).tls, { ca: "pem" });
  assert.deepEqual(optionsFromEnv({ tls: {} }, {}), { tls: {} });
  assert.ok("endpoints" in optionsFromEnv({ endpoints: undefined } as never, env));
});
