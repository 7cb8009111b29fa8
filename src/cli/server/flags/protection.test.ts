import assert from "node:assert/strict";
import { test } from "node:test";
import type { Environment } from "./environment.ts";
import { interpret } from "./interpret.ts";

/** The reason for the refusal, or "run". */
function outcomeOf(line: string, file = "", env: Environment = {}): string {
  const outcome = interpret(line.split(" "), { env, readFile: () => file, hasMember: () => true });
  return "message" in outcome ? outcome.message : outcome.kind;
}

const HTTPS = "--listen-client-urls=https://localhost:1";
const CERT = "--cert-file=c --key-file=k";
const MUTUAL = `${CERT} --trusted-ca-file=ca --client-cert-auth`;
const PEER_MUTUAL = MUTUAL.replaceAll("--", "--peer-");
const PLAIN_PEER = "--listen-peer-urls=http://localhost:2";
const SECURE_PEER = "--listen-peer-urls=https://localhost:2";
const METRICS = "--listen-metrics-urls=https://localhost:3";

test("a TLS setting that would not apply is refused", () => {
  for (const [line, reason] of [
    [MUTUAL, /^--client-cert-auth would protect nothing/],
    [`${MUTUAL} ${METRICS}`, /^--client-cert-auth would protect nothing/],
    ["--trusted-ca-file=ca --listen-client-urls=unix://a:0", /^--trusted-ca-file would protect/],
    [CERT, /^--cert-file would protect nothing/],
    ["--auto-tls", /^--auto-tls would protect nothing/],
    [`${PLAIN_PEER} ${PEER_MUTUAL}`, /^--peer-client-cert-auth would protect nothing/],
    [`${HTTPS} ${CERT} --client-cert-auth`, /needs --trusted-ca-file, or every CA/],
    [`${HTTPS} ${CERT} --client-crl-file=crl`, /needs --trusted-ca-file, or anyone/],
    [`${SECURE_PEER} --peer-cert-allowed-cn=a`, /needs --peer-trusted-ca-file, or anyone/],
    [`${HTTPS} --auto-tls --trusted-ca-file=ca`, /^--auto-tls turns off --trusted-ca-file/],
    [`${SECURE_PEER} --peer-auto-tls --peer-client-cert-auth`, /^--peer-auto-tls turns off/],
    [`--standby-of=http://a:1 --federation-trusted-ca-file=.`, /do not apply to --standby-of/],
  ] as const) {
    assert.match(outcomeOf(line), reason, line);
  }
});

test("TLS settings that apply somewhere, and harmless leftovers, are valid", () => {
  for (const line of [
    `${HTTPS},http://localhost:4 ${MUTUAL}`,
    `--listen-client-http-urls=https://localhost:4 ${MUTUAL}`,
    `${HTTPS} ${MUTUAL} --listen-metrics-urls=http://localhost:3`,
    `${HTTPS} ${MUTUAL} --auto-tls`,
    `${HTTPS} --auto-tls`,
    `${METRICS} ${CERT} --trusted-ca-file=ca`,
    `${SECURE_PEER} ${PEER_MUTUAL} --peer-auto-tls`,
    // A member that dials peers which have already moved to TLS.
    `${PLAIN_PEER} --peer-cert-file=c --peer-key-file=k --peer-trusted-ca-file=ca`,
    PEER_MUTUAL,
    `${PLAIN_PEER} --peer-cert-allowed-cn= --client-cert-allowed-hostname=`,
    "--client-cert-auth=false --cert-file= --trusted-ca-file= --tls-min-version=TLS1.3",
  ]) {
    assert.equal(outcomeOf(line), "run", line);
  }
});

const TLS_FILE =
  "listen-client-urls: https://localhost:1\nclient-transport-security:\n  cert-file: c\n";
const MUTUAL_FILE = `${TLS_FILE}  trusted-ca-file: ca\n`;

test("next to a file, a protection is refused only if the file lacks it", () => {
  const outcome = (flags: string, file: string) => outcomeOf(`--config-file=f ${flags}`, file);
  const missing = /^--client-cert-auth is ignored.* Set client-transport-security.client-cert-auth/;
  assert.match(outcome(MUTUAL, TLS_FILE), missing);
  assert.match(outcome(MUTUAL, `${TLS_FILE}  client-cert-auth: false`), missing);
  for (const flag of ["peer-cert-file=c", "client-crl-file=a", "tls-min-version=TLS1.3"])
    assert.match(outcome(`--${flag}`, MUTUAL_FILE), /is ignored/, flag);
  assert.match(outcome("--host-whitelist=a", ""), /is ignored/);
  assert.equal(outcome(`${MUTUAL} --auto-tls --name=a`, MUTUAL_FILE), "run");
  assert.equal(outcome("--client-cert-auth=false --cert-file= --cipher-suites=a", ""), "run");
  const withVariable = (text: string) =>
    outcomeOf("--config-file=f", TLS_FILE, { ETCD_CLIENT_CERT_AUTH: text });
  assert.match(withVariable("true"), /^ETCD_CLIENT_CERT_AUTH is ignored/);
  assert.match(withVariable("yes"), /^ETCD_CLIENT_CERT_AUTH is ignored/);
  assert.equal(withVariable("false"), "run");
  assert.equal(withVariable(""), "run");
});

test("a protection in the wrong place of a file is refused, however the file was saved", () => {
  for (const rest of [
    "client-cert-auth: true",
    "Trusted-CA-File: ca",
    "  client_cert_auth: true",
    "  client-cert-auht: true",
    "  ca-file: ca",
    "  client-crl-file: crl",
    "  tls-min-version: TLS1.3",
    "  encryption-key-file: key",
    "peer-transport-security: {peer-client-cert-auth: true}",
    "peer-transport-securty: {trusted-ca-file: ca}",
    "  trusted-ca-file: ca\nclient-transport-security: {cert-file: c}",
    "ETCD_CLIENT_CERT_AUTH: true",
    "---\nclient-transport-security: {trusted-ca-file: ca}",
  ]) {
    for (const file of [TLS_FILE + rest, `\ufeff${TLS_FILE}${rest}`.replaceAll("\n", "\r\n")])
      assert.match(outcomeOf("--config-file=f", file), /^f: .* is misplaced.* Write /, rest);
  }
  for (const rest of [
    "client-cert-auth: true",
    "  ca-file: ca",
    "  auto-tls: true\n  allowed-cn: []",
    "peer-client-cert-auth: false\npeer-cert-file:",
    "tls-min-version: TLS1.2\nhost-whitelist: '*'",
    "conf-file: a",
    "peer-client-cert-auth: 'False'",
    "---\nname: a\n---\n",
  ]) {
    assert.equal(outcomeOf("--config-file=f", MUTUAL_FILE + rest), "run", rest);
  }
});

test("a misspelt or outdated variable is refused if its protection would be missing", () => {
  for (const variable of ["ETCD_CA_FILE", "ETCD_TRUSTED_CAFILE", "ETCD_ENCRYPTION_KEYFILE"]) {
    const outcome = outcomeOf(`${HTTPS} ${CERT}`, "", { [variable]: "a" });
    assert.match(outcome, new RegExp(`^${variable} is unknown.* Set ETCD_\\w+_FILE`));
  }
  const peerCa = { ETCD_PEER_CA_FILE: "ca" };
  assert.match(outcomeOf(`${SECURE_PEER} --peer-auto-tls`, "", peerCa), /ETCD_PEER_TRUSTED_CA/);
  // Scripts keep the paths for their flags and for their clients in such variables.
  assert.equal(outcomeOf(`${HTTPS} ${MUTUAL}`, "", { ETCD_CA_FILE: "ca", ...peerCa }), "run");
  assert.equal(outcomeOf("--name=a", "", { ETCD_CA_FILE: "ca", ETCD_PORT: "tcp://a:1" }), "run");
  assert.equal(outcomeOf(`${HTTPS} ${CERT}`, "", { ETCD_CA_FILE: "" }), "run");
  assert.equal(outcomeOf(`${HTTPS} ${MUTUAL}`, "", { ETCD_CLIENT_CA_FILE: "ca" }), "run");
  assert.equal(outcomeOf(`${HTTPS} ${CERT}`, "", { ETCD_CLIENT_CERT_PATH: "/a.crt" }), "run");
  const bitnami = { ETCD_CA_FILE: "ca", BITNAMI_ROOT_DIR: "/opt/bitnami" };
  assert.equal(outcomeOf(`${HTTPS} ${CERT}`, "", bitnami), "run");
});
