import assert from "node:assert/strict";
import { test } from "node:test";
import type { Logger } from "../../../platform/logger.ts";
import { envName, OLD_FLAGS } from "../flag-table/flag-table.ts";
import type { OldFlag } from "../flag-table/old-flags.ts";
import { interpret, type Interpretation } from "./interpret.ts";

function read(argv: readonly string[], env = {}, file = ""): Interpretation {
  return interpret(argv, { env, readFile: () => file, hasMember: () => true });
}

function readFile(text: string): Interpretation {
  return read(["--config-file=f"], {}, text);
}

function running(outcome: Interpretation): Extract<Interpretation, { kind: "run" }> {
  assert.ok(outcome.kind === "run", JSON.stringify(outcome));
  return outcome;
}

function refusal(outcome: Interpretation): string {
  assert.ok(outcome.kind === "invalid", JSON.stringify(outcome));
  return outcome.message;
}

function warnings(outcome: Interpretation): string {
  return JSON.stringify(running(outcome).notes.filter(({ level }) => level === "warn"));
}

/** What the member and its log get. */
function effect(outcome: Interpretation): string {
  const { config, log } = running(outcome);
  return JSON.stringify([config, log]);
}

/** A value that is not the default, as the text of a flag and as YAML. */
function sampleOf({ name, kind }: OldFlag): { text: string; yaml: string } {
  if (kind === "duration") return { text: "7s", yaml: "7000000000" };
  if (kind === "sortedList") return { text: "stdout", yaml: "[stdout]" };
  if (kind === "enum") return { text: "on", yaml: "'on'" };
  if (kind === "string") return { text: "map", yaml: "map" };
  const text = kind === "bool" ? String(!name.endsWith("shared-buffer")) : "7";
  return { text, yaml: text };
}

/** The settings without which `flag` has no effect. */
function prerequisitesOf({ name }: OldFlag): string[] {
  if (name.endsWith("checkpoint-persist")) return ["experimental-enable-lease-checkpoint"];
  return name.includes("distributed-tracing-") ? ["enable-distributed-tracing"] : [];
}

for (const flag of OLD_FLAGS) {
  const { name, fate } = flag;
  const { text, yaml } = sampleOf(flag);
  const base = prerequisitesOf(flag).map((each) => `--${each}`);
  const baseYaml = prerequisitesOf(flag).map((each) => `${each}: true\n`);
  const ways = {
    flag: () => read([...base, `--${name}=${text}`]),
    variable: () => read(base, { [envName(name)]: text }),
    key: () => readFile(`${baseYaml.join("")}${flag.fileKey![0]}: ${yaml}`),
  };
  for (const [way, outcome] of Object.entries(ways)) {
    test(`${name}, as a ${way}, is ${fate.kind}`, () => {
      if (fate.kind === "refused") {
        assert.ok(refusal(outcome()).includes(fate.remedy));
        return;
      }
      assert.ok(warnings(outcome()).includes(`--${name}`));
      if (fate.kind === "ignored") {
        assert.doesNotMatch(name, /auth|cert|tls|verif|cors|host|corrupt|hash|sync|lease|quota/u);
        return;
      }
      const successor = fate.kind === "gate" ? `--feature-gates=${fate.gate}` : `--${fate.to}`;
      assert.ok(warnings(outcome()).includes(successor));
      const value = (fate.kind === "fallback" ? fate.value : undefined) ?? text;
      assert.equal(effect(outcome()), effect(read([...base, `${successor}=${value}`])));
    });
  }
}

test("the flags of kubeadm for etcd 3.5 have their effect", () => {
  const { config } = running(
    read([
      "--experimental-initial-corrupt-check=true",
      "--experimental-watch-progress-notify-interval=5s",
    ]),
  );
  assert.equal(config.featureGates.InitialCorruptCheck, true);
  assert.equal(config.watchProgressNotifyIntervalMs, 5000);
});

test("old flags add to the feature gates, and win over a whole stage", () => {
  const { featureGates } = running(
    read([
      "--feature-gates=AllAlpha=true,LeaseCheckpointPersist=false",
      "--experimental-enable-lease-checkpoint=false",
    ]),
  ).config;
  assert.equal(featureGates.CompactHashCheck, true);
  assert.equal(featureGates.LeaseCheckpoint, false);
});

test("a setting may have the same value under both names, as in preparation of an upgrade", () => {
  const times = read(["--corrupt-check-time=1m"], { ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME: "60s" });
  assert.equal(running(times).config.corruptCheckTimeMs, 60_000);
  const gate = ["--feature-gates=CompactHashCheck=true"];
  const gates = read([...gate, "--experimental-compact-hash-check-enabled"]);
  assert.equal(running(gates).config.featureGates.CompactHashCheck, true);
});

test("a setting with different values under its two names is refused, as by etcd 3.6", () => {
  const times = read(["--corrupt-check-time=1m"], { ETCD_EXPERIMENTAL_CORRUPT_CHECK_TIME: "0s" });
  assert.match(refusal(times), /please use --corrupt-check-time only/u);
  const gate = ["--feature-gates=CompactHashCheck=true"];
  const gates = read([...gate, "--experimental-compact-hash-check-enabled=false"]);
  assert.match(refusal(gates), /please use --feature-gates only/u);
});

test("the log flags of etcd 3.4 give way to their successors", () => {
  const { log } = running(
    read(["--debug", "--log-level=warn", "--log-output=stdout", "--log-outputs=stderr"]),
  );
  assert.equal(log.level, "warn");
  assert.deepEqual(log.outputs, ["stderr"]);
});

test("old flags that are turned off, as in etcd's sample files, change nothing", () => {
  const file = "discovery:\nproxy: 'off'\ndebug: false\nexperimental-enable-v2v3: ''";
  assert.equal(effect(readFile(file)), effect(read([])));
});

test("values that only older releases accept are ignored with a warning", () => {
  for (const flag of [
    "--logger=capnslog",
    "--discovery-fallback=proxy",
    "--auto-compaction-mode=",
    "--peer-election-timeout=500",
  ]) {
    assert.equal(effect(read([flag])), effect(read([])), flag);
    assert.match(warnings(read([flag])), new RegExp(`no effect.*${flag.split("=")[0]}`, "u"));
  }
});

test("the stage in which etcd 3.5 keeps its v2 store is refused with a remedy", () => {
  const outcome = read([], { ETCD_V2_DEPRECATION: "not-yet" });
  assert.match(refusal(outcome), /invalid value "not-yet"; .*remove this flag/u);
});

test("no compaction mode is assumed for a retention", () => {
  const outcome = read(["--auto-compaction-mode=", "--auto-compaction-retention=1"]);
  assert.equal(refusal(outcome), "undefined auto-compaction-mode");
});

test("a malformed value stops the start only if etcd 3.6 reads it", () => {
  assert.match(warnings(read([], { ETCD_PROXY: "http://a" })), /unrecognized.*ETCD_PROXY/u);
  assert.match(warnings(readFile("log-output: default")), /unrecognized.*log-output/u);
  const check = read([], { ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK: "yes" });
  assert.match(refusal(check), /invalid value "yes"/u);
});

test("a member with a URL for v2 discovery never begins a cluster of its own", async () => {
  const { config } = running(read(["--discovery=https://discovery.example/1"]));
  assert.deepEqual(config.initialCluster, []);
  const logger: Logger = { enabled: () => false, log: () => {}, with: () => logger };
  await assert.rejects(config.discoverCluster!(logger), /has no data/u);
});

test("an unknown key gets a warning, and a restriction in Go's terms is refused", () => {
  const misplaced = readFile("peer-transport-security: {peer-client-cert-auth: false}");
  assert.match(warnings(misplaced), /peer-transport-security\.peer-client-cert-auth/u);
  assert.equal(warnings(readFile("Name: a\nPeerTLSInfo: {CRLFile: f}\nunknown:")), "[]");
  for (const file of [
    "PeerTLSInfo: {AllowedCN: etcd}",
    "clienttlsinfo: {AllowedHostname: a}",
    "HostWhitelist: {a: {}}",
  ]) {
    assert.match(refusal(readFile(file)), /Use the keys of client-transport-security/u, file);
  }
});
