import assert from "node:assert/strict";
import { hash, randomBytes } from "node:crypto";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import http from "node:http";
import { tmpdir } from "node:os";
import { test, type TestContext } from "node:test";
import { BACKUP_STATUS_KEY, parseBackupStatus } from "../../../src/doctor/backup.ts";
import { testMember } from "../../../src/embed/testing.ts";
import { type S3Options, S3Target } from "../../../src/programs/backup/s3-target.ts";
import type { Environment } from "../../../src/programs/backup/target.ts";
import type { sendHttp } from "../../../src/programs/common/http-client.ts";
import { proxyFor } from "../../../src/programs/common/proxy-agent.ts";
import { AUTHORITY, certificate, pem } from "../../../src/x509/testing/certificates.ts";
import { COSTLY_CHAINS, presenting } from "../../../src/x509/testing/costly.ts";
import { spawnServer } from "../program.ts";
import { Place, stateOf } from "./checks.ts";
import { type Fault, PROXIED_HOST, refuse, S3Mock } from "./s3-mock.ts";

assert.equal(process.env["AWS_EC2_METADATA_DISABLED"], "true", "run this file with npm test");

const KEYS = { AWS_ACCESS_KEY_ID: "static", AWS_SECRET_ACCESS_KEY: "secret" };
const DATA = Buffer.from("data");
const ETAG = { etag: '"1"' };
const CA = pem(certificate({ subject: "root", extensions: [AUTHORITY] }));

function tempDir(t: TestContext): string {
  const dir = mkdtempSync(`${tmpdir()}/skein-s3-`);
  t.after(() => rmSync(dir, { recursive: true }));
  return dir;
}

function fileWith(t: TestContext, text: string): string {
  const file = `${tempDir(t)}/file`;
  writeFileSync(file, text);
  return file;
}

/** The SDK reads profiles and roles from the variables of the process. */
function setVariables(t: TestContext, variables: Environment): void {
  const before = { ...process.env };
  Object.assign(process.env, variables);
  t.after(() => {
    for (const name of Object.keys(variables)) delete process.env[name];
    Object.assign(process.env, before);
  });
}

/** A target at a mock. Its pauses only advance `clock`. */
async function open(s3: S3Mock, env: Environment = KEYS, options: Partial<S3Options> = {}) {
  const clock = { nowMs: 0 };
  const warnings: string[] = [];
  const target = await S3Target.open("s3://bucket/备份 a+b", {
    env: { AWS_ENDPOINT_URL: s3.url, ...env },
    pause: async (delayMs) => (clock.nowMs += delayMs) > 0,
    warn: (message) => void warnings.push(message),
    ...options,
  });
  return { target, clock, warnings };
}

test("a bucket with Object Lock takes files, without the newer checksums", async (t) => {
  const s3 = await S3Mock.start(t);
  const { target } = await open(s3);
  const large = randomBytes(3_000_000);
  await target.put("large", large);
  assert.deepEqual(await target.get("large"), large);
  const names = ["a/1", "a/2", "a/3", "b/1", "c/1"];
  for (const name of names) await target.put(name, DATA);
  assert.deepEqual(await target.folders(), ["a", "b", "c"]);
  assert.deepEqual(await target.files("a"), names.slice(0, 3));
  await target.removeFolder("a");
  assert.deepEqual(await target.folders(), ["b", "c"]);
  assert.equal(await target.get("a/1"), null);
  const sent = s3.requests.flatMap(({ headers }) => Object.keys(headers)).join();
  assert.doesNotMatch(sent, /checksum|trailer|encoding|expect|encryption/);
});

test("a missing bucket is not a missing file", async (t) => {
  const env = { ...KEYS, AWS_ENDPOINT_URL: (await S3Mock.start(t)).url };
  const target = await S3Target.open("s3://absent", { env });
  await assert.rejects(target.get("a"), { name: "TargetError", message: /404 NoSuchBucket/ });
});

test("server-side encryption is requested", async (t) => {
  const s3 = await S3Mock.start(t);
  for (const [env, algorithm, keyId] of [
    [{ AWS_S3_SSE: "AES256" }, "AES256", undefined],
    [{ AWS_S3_SSE: "aws:kms" }, "aws:kms", undefined],
    [{ AWS_S3_SSE_KMS_KEY_ID: "alias/a" }, "aws:kms", "alias/a"],
  ] as const) {
    await (await open(s3, { ...KEYS, ...env })).target.put("a", DATA);
    const { headers } = s3.requests.at(-1)!;
    assert.equal(headers["x-amz-server-side-encryption"], algorithm);
    assert.equal(headers["x-amz-server-side-encryption-aws-kms-key-id"], keyId);
  }
});

/** The URL and the signed region of a request, which is not sent. */
async function addressOf(env: Environment, bucket = "bucket"): Promise<string> {
  let address = "";
  const send: typeof sendHttp = async (url, { path, headers }) => {
    const region = /Credential=\w+\/\d+\/([^/]+)/.exec(JSON.stringify(headers))![1];
    address = `${(url as URL).origin}${path!.split("?")[0]} ${region}`;
    return { status: 200, headers: ETAG, body: DATA };
  };
  await (await S3Target.open(`s3://${bucket}`, { env: { ...KEYS, ...env }, send })).get("a");
  return address;
}

test("regions and endpoints select the host and the style", async () => {
  const custom = { AWS_ENDPOINT_URL: "https://s3.invalid" };
  for (const [env, expected] of [
    [{}, "https://bucket.s3.us-east-1.amazonaws.com/a us-east-1"],
    [{ AWS_DEFAULT_REGION: "eu-west-1" }, "https://bucket.s3.eu-west-1.amazonaws.com/a eu-west-1"],
    [
      { AWS_REGION: "cn-north-1", AWS_DEFAULT_REGION: "eu-west-1" },
      "https://bucket.s3.cn-north-1.amazonaws.com.cn/a cn-north-1",
    ],
    [{ ...custom, AWS_REGION: "auto" }, "https://s3.invalid/bucket/a auto"],
    [{ ...custom, AWS_S3_FORCE_PATH_STYLE: "False" }, "https://bucket.s3.invalid/a us-east-1"],
    [
      { ...custom, AWS_ENDPOINT_URL_S3: "http://[::1]:9/b/" },
      "http://[::1]:9/b/bucket/a us-east-1",
    ],
  ] as const) {
    assert.equal(await addressOf(env), expected);
  }
  assert.equal(await addressOf({}, "a.b"), "https://s3.us-east-1.amazonaws.com/a.b/a us-east-1");
  await assert.rejects(addressOf({ AWS_ENDPOINT_URL: "s3.invalid" }), /must be a URL/);
  await assert.rejects(addressOf({ AWS_S3_FORCE_PATH_STYLE: "no" }), /true or false/);
});

test("a profile gives keys, region, endpoint and style, but variables come first", async (t) => {
  const s3 = await S3Mock.start(t);
  const common = "region = eu-north-1\nendpoint_url = https://s3.invalid\n";
  const keys = "aws_access_key_id = profile\naws_secret_access_key = secret\n";
  const virtual = `[profile virtual]\n${common}s3 =\n  addressing_style = virtual\n`;
  const config = fileWith(t, `[profile p]\n${common}${keys}${virtual}`);
  setVariables(t, { AWS_CONFIG_FILE: config, AWS_PROFILE: "p" });
  await (await open(s3, {})).target.put("a", DATA);
  assert.equal(s3.lastKeyId, "profile");
  await (await open(s3)).target.put("a", DATA);
  assert.equal(s3.lastKeyId, "static");
  assert.equal(await addressOf({}), "https://s3.invalid/bucket/a eu-north-1");
  assert.match(await addressOf({ AWS_DEFAULT_REGION: "eu-west-1" }), / eu-west-1$/);
  process.env["AWS_PROFILE"] = "virtual";
  assert.equal(await addressOf({}), "https://bucket.s3.invalid/a eu-north-1");
});

const ROLES: Record<string, (url: string, tokenFile: string) => Environment> = {
  "EKS Pod Identity": (url, tokenFile) => ({
    AWS_CONTAINER_CREDENTIALS_FULL_URI: `${url}/credentials`,
    AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: tokenFile,
  }),
  "a web identity": (url, tokenFile) => ({
    AWS_ENDPOINT_URL_STS: url,
    AWS_ROLE_ARN: "arn:aws:iam::123456789012:role/backup",
    AWS_WEB_IDENTITY_TOKEN_FILE: tokenFile,
  }),
};

for (const [name, variables] of Object.entries(ROLES)) {
  test(`the credentials of ${name} are renewed, with the current token`, async (t) => {
    const s3 = await S3Mock.start(t);
    const tokenFile = fileWith(t, "first");
    setVariables(t, variables(s3.url, tokenFile));
    t.mock.timers.enable({ apis: ["Date"], now: Date.now() });
    const { target } = await open(s3, {});
    await target.put("a", DATA);
    await target.put("b", DATA);
    writeFileSync(tokenFile, "second");
    t.mock.timers.tick(s3.lifetimeMs);
    await target.put("c", DATA);
    assert.equal(s3.lastKeyId, "role-2");
    s3.expiredKeys.add("role-2");
    await target.put("d", DATA);
    assert.equal(s3.lastKeyId, "role-3");
    assert.deepEqual(s3.logins, ["first", "second", "second"]);
  });
}

function profileWith(name: string, keyId: string): string {
  return `[${name}]\naws_access_key_id = ${keyId}\naws_secret_access_key = secret\n`;
}

test("keys that are rotated in the credentials file are read again", async (t) => {
  const s3 = await S3Mock.start(t);
  const file = fileWith(t, profileWith("default", "old"));
  setVariables(t, { AWS_SHARED_CREDENTIALS_FILE: file });
  const { target } = await open(s3, {});
  await target.put("a", DATA);
  s3.fault = (response) => s3.lastKeyId === "old" && refuse(response, 403, "InvalidAccessKeyId");
  await assert.rejects(target.put("a", DATA), { name: "TargetError" });
  writeFileSync(file, "");
  await assert.rejects(target.put("a", DATA), { name: "TargetError" });
  writeFileSync(file, profileWith("default", "new"));
  await target.put("a", DATA);
  assert.equal(s3.lastKeyId, "new");
});

test("a role's source keys are read again when they have expired", async (t) => {
  const s3 = await S3Mock.start(t);
  const role = "[default]\nrole_arn = arn:aws:iam::123456789012:role/b\nsource_profile = source\n";
  const file = fileWith(t, role + profileWith("source", "old"));
  setVariables(t, { AWS_SHARED_CREDENTIALS_FILE: file, AWS_ENDPOINT_URL_STS: s3.url });
  const { target } = await open(s3, {});
  await target.put("a", DATA);
  s3.expiredKeys.add("old").add("role-1");
  await assert.rejects(target.put("a", DATA), { name: "TargetError" });
  writeFileSync(file, role + profileWith("source", "new"));
  await target.put("a", DATA);
  assert.deepEqual(s3.logins, ["old", "new"]);
});

test("keys in variables end the process only if nothing succeeds for a while", async (t) => {
  const s3 = await S3Mock.start(t);
  const { target } = await open(s3);
  let nowMs = 0;
  t.mock.method(performance, "now", () => nowMs);
  s3.fault = (response) => response.req.method === "PUT" && refuse(response, 403, "AccessDenied");
  await assert.rejects(target.put("a", DATA), { name: "TargetError" });
  await target.get("a");
  nowMs += 60_000;
  await assert.rejects(target.put("a", DATA), { name: "TargetError" });
  nowMs += 60_000;
  await assert.rejects(target.put("a", DATA), /BackupError.*keep being refused; start again/);
});

test("without credentials, the error says how to give some", async (t) => {
  const { target, clock } = await open(await S3Mock.start(t), {});
  await assert.rejects(target.get("a"), /set AWS_ACCESS_KEY_ID .* or use a role/);
  assert.equal(clock.nowMs, 0);
});

test("half a key pair is refused, instead of falling back to a role", async (t) => {
  const s3 = await S3Mock.start(t);
  for (const name of Object.keys(KEYS))
    await assert.rejects(open(s3, { [name]: "a" }), /set both AWS_ACCESS_KEY_ID and/);
});

test("the login of an SSO profile uses our CA settings", async (t) => {
  const s3 = await S3Mock.start(t);
  const home = tempDir(t);
  const expiration = Date.now() + s3.lifetimeMs;
  mkdirSync(`${home}/.aws/sso/cache`, { recursive: true });
  const token = JSON.stringify({ accessToken: "a", expiresAt: new Date(expiration) });
  writeFileSync(`${home}/.aws/sso/cache/${hash("sha1", s3.url)}.json`, token);
  const role = "sso_region = us-east-1\nsso_account_id = 1\nsso_role_name = backup";
  const config = fileWith(t, `[profile sso]\nsso_start_url = ${s3.url}\n${role}\n`);
  setVariables(t, {
    HOME: home,
    AWS_CONFIG_FILE: config,
    AWS_PROFILE: "sso",
    AWS_ENDPOINT_URL_SSO: s3.secureUrl,
  });
  const roleCredentials = {
    accessKeyId: "sso",
    secretAccessKey: "s",
    sessionToken: "t",
    expiration,
  };
  s3.secure.removeAllListeners("request");
  s3.secure.on("request", (_, response) => response.end(JSON.stringify({ roleCredentials })));
  await (await open(s3, { AWS_CA_BUNDLE: fileWith(t, CA) })).target.put("a", DATA);
  assert.equal(s3.lastKeyId, "sso");
});

test("a wrong clock is corrected by the server's", async (t) => {
  const s3 = await S3Mock.start(t);
  s3.fault = (response) => {
    if (String(response.req.headers["x-amz-date"]).startsWith("2100")) return false;
    response.setHeader("date", "Tue, 01 Jun 2100 00:00:00 GMT");
    return refuse(response, 403, "RequestTimeTooSkewed");
  };
  const { target } = await open(s3);
  await Promise.all(["a", "b", "c"].map((name) => target.put(name, DATA)));
  assert.equal(s3.objects.size, 3);
});

const FAULTS: Record<string, Fault> = {
  "503 SlowDown": (response) => refuse(response, 503, "SlowDown"),
  "400 RequestTimeout": (response) => refuse(response, 400, "RequestTimeout"),
  "409 OperationAborted": (response) => refuse(response, 409, "OperationAborted"),
  "a gateway's error page": (response) => response.writeHead(502).end("<html><hr>Bad</html>"),
  "an ingress's 404": (response) => response.writeHead(404).end("404 page not found"),
  "a web page with 200": (response) =>
    response.writeHead(200, { ...ETAG, "content-type": "text/html" }).end("<html></html>"),
  "JSON with 200": (response) => response.writeHead(200, { etag: 'W/"1"' }).end("{}"),
  "empty answers with 200": (response) => response.end(),
  "202 Accepted": (response) => response.writeHead(202, ETAG).end(),
  resets: (response) => response.socket!.resetAndDestroy(),
  "truncated bodies": (response) =>
    response.writeHead(200, { "content-length": 99 }).write("<", () => response.destroy()),
};

for (const [name, fault] of Object.entries(FAULTS)) {
  test(`a minute of ${name} costs only retries, but they end`, async (t) => {
    const s3 = await S3Mock.start(t);
    const { target, clock, warnings } = await open(s3);
    assert.equal(await target.get("catalog"), null);
    s3.fault = (response) => clock.nowMs < 60_000 && fault(response);
    const afterMinute = <T>(request: () => Promise<T>): Promise<T> => {
      clock.nowMs = 0;
      return request();
    };
    await afterMinute(() => target.put("f/a", DATA));
    assert.deepEqual(await afterMinute(() => target.get("f/a")), DATA);
    assert.deepEqual(await afterMinute(() => target.files("f")), ["f/a"]);
    await target.put("g/a", DATA);
    s3.fault = (response) =>
      response.req.method === "DELETE" && clock.nowMs < 60_000 && fault(response);
    await afterMinute(() => target.removeFolder("g"));
    assert.deepEqual(await target.files("g"), []);
    assert.match(warnings[0]!, /^cannot write f\/a to s3:.*; retrying$/);
    s3.fault = fault;
    await assert.rejects(target.get("f/a"), { name: "TargetError" });
  });
}

test("a listing that may be incomplete is an error", async (t) => {
  const s3 = await S3Mock.start(t);
  const { target } = await open(s3);
  const start = "<ListBucketResult><Contents><Key>a</Key></Contents>";
  for (const rest of [
    "<IsTruncated>true</IsTruncated></ListBucketResult>",
    "<IsTruncated>true</IsTruncated><NextContinuationToken/></ListBucketResult>",
    "</ListBucketResult>",
    "<IsTruncated>false</IsTruncated>",
  ]) {
    s3.fault = (response) => response.end(start + rest);
    await assert.rejects(target.files("f"), /TargetError.* is not S3's: .*listing/, rest);
  }
});

test("a bucket in another region is followed, and its region remembered", async (t) => {
  const s3 = await S3Mock.start(t);
  const redirects: Fault[] = [
    (response) =>
      refuse(response.setHeader("x-amz-bucket-region", "eu-west-1"), 301, "PermanentRedirect"),
    (response) =>
      response
        .writeHead(400)
        .end("<Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-west-1</Region></Error>"),
  ];
  for (const redirect of redirects) {
    s3.fault = (response) =>
      !response.req.headers.authorization!.includes("/eu-west-1/") && redirect(response);
    s3.requests.length = 0;
    const { target } = await open(s3);
    await target.put("a", DATA);
    assert.deepEqual(await target.get("a"), DATA);
    assert.equal(s3.requests.length, 3);
  }
});

test("a temporary failure of DNS is retried, also in the first request", async (t) => {
  const send = t.mock.fn<typeof sendHttp>(async () => ({ status: 200, headers: ETAG, body: DATA }));
  const error = Object.assign(new Error("getaddrinfo EAI_AGAIN"), { code: "EAI_AGAIN" });
  send.mock.mockImplementationOnce(() => Promise.reject(error));
  const { target } = await open(await S3Mock.start(t), KEYS, { send });
  assert.deepEqual(await target.get("a"), DATA);
});

test("after a stop signal, requests are retried for a few seconds in total", async (t) => {
  const s3 = await S3Mock.start(t);
  const { target, clock } = await open(s3, KEYS, { signal: AbortSignal.abort() });
  s3.fault = (response) => s3.requests.length === 1 && refuse(response, 429, "TooManyRequests");
  await target.put("a", DATA);
  s3.fault = (response) => refuse(response, 503, "SlowDown");
  for (const name of ["b", "c"]) await assert.rejects(target.put(name, DATA), /503 SlowDown/);
  assert.ok(clock.nowMs < 10_000);
});

test("a refusal and a full target are not retried", async (t) => {
  const s3 = await S3Mock.start(t);
  for (const [status, code] of [
    [403, "AccessDenied"],
    [507, "XMinioStorageFull"],
  ] as const) {
    s3.fault = (response) => refuse(response, status, code);
    const { target, clock } = await open(s3);
    await assert.rejects(target.put("a", DATA), new RegExp(`TargetError.* ${status} ${code}`));
    assert.equal(clock.nowMs, 0);
  }
});

test("silence ends a request, also in the middle of a body", async (t) => {
  const s3 = await S3Mock.start(t);
  const { target } = await open(s3, KEYS, { silenceMs: 50 });
  await target.put("a", DATA);
  const stalls: Fault[] = [() => {}, (response) => response.write("da")];
  s3.fault = (response) => (stalls.length === 0 ? false : (stalls.shift()!(response) ?? true));
  assert.deepEqual(await target.get("a"), DATA);
  assert.equal(stalls.length, 0);
});

test("a slow download has no deadline", async (t) => {
  const s3 = await S3Mock.start(t);
  const { target } = await open(s3);
  const deadlines = t.mock.method(AbortSignal, "timeout");
  const requests = t.mock.method(http, "request");
  t.mock.timers.enable({ apis: ["setTimeout"] });
  s3.fault = (response) =>
    response.writeHead(200, ETAG).write("da", () => {
      t.mock.timers.tick(3_600_000);
      response.end("ta");
    });
  assert.deepEqual(await target.get("a"), DATA);
  assert.equal(requests.mock.callCount(), 1);
  assert.equal(deadlines.mock.callCount(), 0);
});

test("AWS_CA_BUNDLE is trusted, directly and through HTTPS_PROXY", async (t) => {
  const s3 = await S3Mock.start(t);
  const proxied = {
    AWS_ENDPOINT_URL: `https://${PROXIED_HOST}`,
    HTTPS_PROXY: s3.url.replace("//", "//me:p%40ss@"),
  };
  const secureProxy = await open(s3, { ...KEYS, ...proxied, HTTPS_PROXY: s3.secureUrl });
  await assert.rejects(secureProxy.target.get("a"), /HTTPS_PROXY must be a URL .* http:\/\/$/);
  for (const route of [{ AWS_ENDPOINT_URL: s3.secureUrl }, proxied]) {
    const put = async (env: Environment) =>
      (await open(s3, { ...KEYS, ...route, ...env })).target.put("a", randomBytes(200_000));
    await assert.rejects(put({}), /unknown authority/);
    await put({ AWS_CA_BUNDLE: fileWith(t, CA) });
  }
  const { headers } = s3.requests.findLast(({ method }) => method === "CONNECT")!;
  assert.equal(headers["proxy-authorization"], `Basic ${btoa("me:p@ss")}`);
  const refused = await open(s3, { ...KEYS, ...proxied, AWS_ENDPOINT_URL: "https://b.invalid" });
  await assert.rejects(refused.target.get("a"), /the proxy 127.0.0.1:\d+ answered 403$/);
  s3.secure.setSecureContext(presenting(COSTLY_CHAINS[0]![1]));
  const costly = await open(s3, { ...KEYS, ...proxied });
  await assert.rejects(costly.target.get("a"), /failed to parse server certificate/);
});

test("HTTP_PROXY is used, except for loopback and NO_PROXY", async (t) => {
  const s3 = await S3Mock.start(t);
  const env = { ...KEYS, AWS_ENDPOINT_URL: `http://${PROXIED_HOST}`, http_proxy: s3.url };
  await (await open(s3, env)).target.put("a", DATA);
  assert.match(s3.requests[0]!.url!, /^http:\/\/s3.invalid\/bucket\//);
  const isProxied = (url: string, NO_PROXY: string): boolean =>
    proxyFor(new URL(url), { HTTPS_PROXY: "proxy.invalid:3128", NO_PROXY }) !== null;
  for (const list of ["*", "x, B.invalid", ".b.invalid", "*.invalid", "a.b.invalid:9"])
    assert.equal(isProxied("https://a.b.invalid:9", list), false, list);
  for (const list of ["", "valid", "a.b.invalid:8", "c.a.b.invalid,"])
    assert.equal(isProxied("https://a.b.invalid:9", list), true, list);
  assert.equal(isProxied("https://localhost", ""), false);
  assert.equal(isProxied("https://a.invalid.", ""), true);
  assert.equal(isProxied("https://a.invalid", "a.invalid:443"), false);
  assert.equal(isProxied("https://192.0.2.1", "x/y,192.0.2.0/24"), false);
  assert.equal(isProxied("https://192.0.2.1", "192.0.2.128/25,192.0.2.0/99"), true);
  assert.equal(isProxied("https://[2001:db8::1]", "2001:db8::/32"), false);
  assert.equal(isProxied("https://[2001:db8::1]", "2001:db8::1"), false);
});

test("skein backup --once stores a snapshot, applies retention, and reports failure", async (t) => {
  const s3 = await S3Mock.start(t);
  const { client, endpoints } = await testMember(t);
  const env = { ...KEYS, AWS_ENDPOINT_URL: s3.url };
  const place = new Place("s3://bucket/prod", tempDir(t), env);
  const args = ["backup", "--once", `--to=${place.location}`, `--endpoints=${endpoints[0]}`];
  const secure = { AWS_ENDPOINT_URL: s3.secureUrl, NODE_EXTRA_CA_CERTS: fileWith(t, CA) };
  const once = async () => {
    const program = spawnServer([...args, "--retention=10ms"], { ...KEYS, ...secure });
    t.after(() => program.kill("SIGKILL"));
    return { ...(await program.exited), stderr: program.stderr };
  };
  const ids: string[] = [];
  for (const value of ["first", "second"]) {
    await client.kv.put("a", value);
    const { code, stderr } = await once();
    assert.equal(code, 0, stderr);
    ids.push((await place.backups()).at(-1)!.id);
    await place.assertRestores(await stateOf(client));
  }
  assert.notEqual(ids[0], ids[1]);
  s3.fault = (response) =>
    response.req.url!.includes("/snapshot-") && refuse(response, 403, "AccessDenied");
  const { code, stderr } = await once();
  assert.equal(code, 1);
  assert.match(stderr, /403 AccessDenied[^]*no snapshot was stored/);
  assert.equal((await place.backups()).at(-1)!.id, ids[1]);
});

test("a backup ends when its static credentials expire, and prints no secret", async (t) => {
  const s3 = await S3Mock.start(t);
  const { client, endpoints } = await testMember(t);
  const env = { ...KEYS, AWS_SESSION_TOKEN: "hunter2", AWS_ENDPOINT_URL: s3.url };
  const flags = ["--to=s3://bucket", `--endpoints=${endpoints[0]}`, "--flush-interval=20ms"];
  const program = spawnServer(["backup", ...flags], env);
  t.after(() => program.kill("SIGKILL"));
  await program.saw(/stored a snapshot/);
  s3.expiredKeys.add("static");
  await client.kv.put("a", "b");
  assert.equal((await program.exited).code, 1);
  assert.match(program.stderr, /the credentials have expired; renew AWS_SESSION_TOKEN/);
  assert.doesNotMatch(program.stderr, /hunter2/);
});

test("a clean stop finishes its last write although S3 throttles it", async (t) => {
  const s3 = await S3Mock.start(t);
  const { endpoints } = await testMember(t);
  const env = { ...KEYS, AWS_ENDPOINT_URL: s3.url };
  const flags = ["--to=s3://bucket", `--endpoints=${endpoints[0]}`, "--flush-interval=1h"];
  const program = spawnServer(["backup", ...flags], env);
  t.after(() => program.kill("SIGKILL"));
  await program.saw(/stored a snapshot/);
  let refusals = 0;
  s3.fault = (response) =>
    response.req.method === "PUT" && refusals++ === 0 && refuse(response, 429, "TooManyRequests");
  program.kill("SIGTERM");
  assert.equal((await program.exited).signal, "SIGTERM", program.stderr);
  assert.ok(refusals > 1);
});

test("skein backup --once says when it is overdue, if it knows its schedule", async (t) => {
  const { client, endpoints } = await testMember(t);
  const args = ["backup", "--once", `--to=${tempDir(t)}`, `--endpoints=${endpoints[0]}`];
  const statusAfter = async (...flags: string[]) => {
    const program = spawnServer([...args, ...flags]);
    t.after(() => program.kill("SIGKILL"));
    assert.equal((await program.exited).code, 0, program.stderr);
    return parseBackupStatus((await client.kv.getText(BACKUP_STATUS_KEY)) ?? "");
  };
  assert.equal(await statusAfter(), null);
  const status = await statusAfter("--snapshot-interval=24h");
  assert.ok(status);
  assert.equal(status.lateAfterMs - status.timeMs, 48 * 3_600_000);
});
