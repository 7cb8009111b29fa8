/** Checks deploy/ with the real tools: Helm, the Kubernetes API server, kubeadm and systemd. */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { cpSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { parseArgs } from "node:util";
import { parse } from "yaml";
import type { LongOptions, LongResult } from "../../scripts/test/long.ts";
import { Harness } from "../compat/programs/harness.ts";
import { install, PACKAGES } from "../compat/programs/install.ts";
import { KUBECONFIG, startApiServer } from "../compat/programs/kubernetes.ts";
import { ROOT, withTempDir } from "../integration/program.ts";
import { CHART } from "./releases.ts";
import { SCENARIOS } from "./scenarios.ts";
import { runScenario } from "./suite.ts";

const HELM = { conda: ["kubernetes-helm=4.2.0"] };

function lint(): void {
  const own = "tls.serverSecret=a,tls.peerSecret=b,tls.clientSecret=c";
  for (const values of [
    "replicas=3",
    "replicas=1,tls.enabled=false",
    "replicas=12,shards=8",
    own,
  ]) {
    execFileSync("helm", ["lint", "--strict", CHART, `--set=${values}`]);
  }
  for (const values of ["replicas=0", "replicas=12", "tls.peerSecret=b"]) {
    assert.notEqual(spawnSync("helm", ["template", CHART, `--set=${values}`]).status, 0, values);
  }
}

async function withKubernetes(use: (harness: Harness) => Promise<void>): Promise<void> {
  const harness = new Harness("skein", install(PACKAGES.kubernetes));
  try {
    await use(harness);
  } finally {
    await harness.stop();
    rmSync(harness.dir, { recursive: true, force: true, maxRetries: 3 });
  }
}

/** There is no kubelet, so the pods never run and the hook is only validated. */
async function installChart(harness: Harness): Promise<void> {
  await startApiServer(harness);
  const kubectl = (line: string) => harness.run("kubectl", KUBECONFIG, ...line.split(" "));
  const helm = (...args: string[]) => harness.run("helm", KUBECONFIG, ...args);
  await kubectl("label namespace default pod-security.kubernetes.io/warn=restricted");
  for (const values of ["antiAffinity=required", "tls.enabled=false"]) {
    harness.write("all.yaml", await helm("template", "skein", CHART, `--set=${values}`));
    await kubectl("create --dry-run=server --validate=strict --warnings-as-errors -f all.yaml");
  }
  const stable = () =>
    kubectl(
      "get statefulset/skein secret/skein-peer-tls -o jsonpath={..spec.template}{..data.tls\\.key}",
    );
  await helm("install", "skein", CHART);
  const before = await stable();
  assert.match(before, /entry\.mts.*LS0tLS1CRUdJTi/s);
  await helm("upgrade", "skein", CHART, "--no-hooks", "--set=replicas=5");
  assert.equal(await kubectl("get statefulset skein -o jsonpath={.spec.replicas}"), "5");
  assert.equal(await stable(), before, "scaling must keep the certificates and the pod template");
}

async function patchKubeadm(harness: Harness): Promise<void> {
  cpSync(path.join(ROOT, "deploy/kubeadm"), path.join(harness.dir, "patches"), { recursive: true });
  harness.write("kubeadm.yaml", {
    apiVersion: "kubeadm.k8s.io/v1beta4",
    kind: "InitConfiguration",
    localAPIEndpoint: { advertiseAddress: "198.51.100.1" },
    nodeRegistration: { name: "control-plane", criSocket: "unix:///none" },
    patches: { directory: "/patches" },
  });
  const phase = "init phase etcd local --config=/kubeadm.yaml".split(" ");
  await harness.run("unshare", "--map-root-user", "kubeadm", `--rootfs=${harness.dir}`, ...phase);
  const { spec } = parse(harness.read("etc/kubernetes/manifests/etcd.yaml")) as {
    spec: { containers: [{ image: string; command: string[]; securityContext: object }] };
  };
  const [{ image, command, securityContext }] = spec.containers;
  assert.match(image, /skein/);
  assert.equal(command[0], "skein");
  assert.ok(command.includes("--data-dir=/var/lib/etcd"));
  assert.deepEqual(securityContext, { runAsUser: 0, runAsGroup: 0 });
}

function verifyUnit(): Promise<void> {
  return withTempDir(async (dir) => {
    const unit = readFileSync(path.join(ROOT, "deploy/skein.service"), "utf8");
    const file = path.join(dir, "skein.service");
    // The program must exist.
    writeFileSync(file, unit.replace("/usr/local/bin/skein", process.execPath));
    // An unknown setting is only a warning.
    const { status, stderr } = spawnSync("systemd-analyze", ["verify", file], { encoding: "utf8" });
    assert.deepEqual({ status, stderr }, { status: 0, stderr: "" });
  });
}

const CHECKS: Record<string, () => unknown> = {
  "helm lint": lint,
  "systemd-analyze verify": verifyUnit,
  "kubeadm applies the patch": () => withKubernetes(patchKubeadm),
  "the API server accepts the chart": () => withKubernetes(installChart),
  ...Object.fromEntries(
    Object.keys(SCENARIOS).map((name) => [
      `rendered chart: ${name}`,
      async () => assert.ok(await runScenario(name, "helm")),
    ]),
  ),
};

/** `--only REGEX` selects checks by name. */
export async function run({ args }: LongOptions): Promise<LongResult> {
  const { only } = parseArgs({ args: [...args], options: { only: { type: "string" } } }).values;
  process.env["PATH"] = `${install(HELM)}:${process.env["PATH"]}`;
  const names = Object.keys(CHECKS).filter((name) => RegExp(only ?? "").test(name));
  let failed = 0;
  for (const name of names) {
    try {
      await CHECKS[name]!();
      console.log(`ok ${name}`);
    } catch (error) {
      failed += 1;
      console.log(`FAILED ${name}\n`, error);
    }
  }
  return { passed: names.length - failed, failed };
}
