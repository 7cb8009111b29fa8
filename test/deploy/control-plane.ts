/**
 * The chart in a real API server with a controller manager. There is no kubelet: pods never run,
 * and they are ready only where the test says so.
 */
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import path from "node:path";
import type { Harness } from "../compat/programs/harness.ts";
import { commandOf, KUBECONFIG, startApiServer } from "../compat/programs/kubernetes.ts";
import { CHART } from "./releases.ts";

/** All features that need no custom resources. */
export const FEATURES = [
  "antiAffinity=required,networkPolicy.enabled=true,encryption.keySecret=k,podLabels.team=a",
  "auth.enabled=true,auth.rootPasswordSecret=r,auth.users[0].name=app,auth.users[0].passwordSecret=p",
  "backup.to=s3://bucket/a,backup.credentialsSecret=c,backup.keySecret=b,restore.from=s3://bucket/a",
].join();
/** The values for Secrets that the operator has created. */
export const OWN_SECRETS = "tls.serverSecret=a,tls.peerSecret=b,tls.clientSecret=c";
const UNCHANGEABLE = [
  "tls.enabled=false",
  "tls.certManager.enabled=true",
  "shards=8",
  "shardReplicas=5",
  "clusterDomain=other",
  "encryption.keySecret=k",
  "auth.enabled=false",
  "storage.size=9Gi",
  "storage.className=other",
];

function toolsOf(harness: Harness) {
  const kubectl = (line: string) => harness.run("kubectl", KUBECONFIG, ...line.split(" "));
  const helm = (verb: string, ...args: string[]) =>
    harness.run("helm", KUBECONFIG, verb, "skein", CHART, "--timeout=60s", ...args);
  const upgrade = (values: string) => helm("upgrade", "--reuse-values", `--set=${values}`);
  return { kubectl, helm, upgrade };
}

/** Installs the chart, and takes it through its upgrades. */
export async function secondDay(harness: Harness): Promise<void> {
  await startApiServer(harness);
  harness.start("kube-controller-manager", [
    ...commandOf(harness, "kube-controller-manager").filter(
      (flag) => !flag.startsWith("--controllers"),
    ),
    "--controllers=statefulset,garbagecollector,serviceaccount",
    "--secure-port=0",
    "--leader-elect=false",
  ]);
  const { kubectl, helm, upgrade } = toolsOf(harness);
  await kubectl("label namespace default pod-security.kubernetes.io/warn=restricted");
  const anyUser = ["runAsUser", "runAsGroup", "fsGroup"].map(
    (id) => `podSecurityContext.${id}=null`,
  );
  for (const values of [OWN_SECRETS, `tls.enabled=false,${anyUser.join()}`]) {
    harness.write("all.yaml", await helm("template", `--set=${FEATURES},${values}`));
    await kubectl("create --dry-run=server --validate=strict --warnings-as-errors -f all.yaml");
  }
  await helm("install", "--set=image.tag=wrong");
  assert.equal(await useRecord(harness, "recordedStart"), "undefined");
  await useRecord(harness, "recordStart");
  await correctImage(harness);
  assert.match(await useRecord(harness, "recordedStart"), /^\d{4}-/, "upgrades keep the record");

  const stable = () =>
    kubectl(
      "get statefulset/skein secret/skein-peer-tls -o jsonpath={..spec.template}{..data.tls\\.key}",
    );
  const before = await stable();
  assert.match(before, /entry\.mts.*LS0tLS1CRUdJTi/s);
  await upgrade("replicas=5");
  assert.equal(await kubectl("get statefulset skein -o jsonpath={.spec.replicas}"), "5");
  assert.equal(await stable(), before, "scaling must keep the certificates and the pod template");
  const shrinking = await helm("upgrade", "--reuse-values", "--set=replicas=3", "--dry-run=server");
  assert.match(shrinking, /hook: pre-upgrade,post-upgrade/);

  const caOf = (role: string) =>
    kubectl(`get secret skein-${role}-tls -o jsonpath={.data.ca\\.crt}`);
  const ca = await caOf("server");
  await upgrade("auth.enabled=true");
  for (const values of UNCHANGEABLE) {
    await assert.rejects(upgrade(values), RegExp(`${values.split("=")[0]} cannot be changed`));
  }
  await harness.run("helm", KUBECONFIG, "uninstall", "skein");
  await helm("install", "--set=auth.enabled=true,auth.users[0].name=app");
  assert.equal(await caOf("user-app"), ca, "the CA outlives the release");
}

async function correctImage(harness: Harness): Promise<void> {
  const { kubectl, upgrade } = toolsOf(harness);
  const untilTags = (...tags: string[]) =>
    harness.until(
      `the images ${tags.join()}`,
      async () =>
        (await kubectl("get pods -o jsonpath={.items[*].spec.containers[0].image}")) ===
        tags.map((tag) => `skein:${tag}`).join(" "),
    );
  const claims = () => kubectl("get pvc -o jsonpath={.items[*].metadata.uid}");
  await untilTags("wrong", "wrong", "wrong");
  const before = await claims();
  await upgrade("image.tag=right");
  await untilTags("right", "right", "right");
  assert.equal(await claims(), before);

  // A cluster that serves is updated one pod at a time, so a mistake stops at the last pod.
  const conditions = [
    { type: "Ready", status: "True", lastTransitionTime: "2020-01-01T00:00:00Z" },
  ];
  const patch = JSON.stringify({ status: { phase: "Running", conditions } });
  await kubectl(`patch pod skein-0 skein-1 skein-2 --subresource=status -p ${patch}`);
  for (const tag of ["wrong", "newer"]) {
    await upgrade(`image.tag=${tag}`);
    await untilTags("right", "right", tag);
  }
}

/** Calls a function of the pods' record.mts with their service account, and returns the result. */
async function useRecord(harness: Harness, name: string): Promise<string> {
  const { kubectl } = toolsOf(harness);
  const ofPod = (field: string) => kubectl(`get statefulset skein -o jsonpath={..${field}}`);
  const { port } = new URL(await kubectl("config view -o jsonpath={..server}"));
  mkdirSync(path.join(harness.dir, "api"), { recursive: true });
  harness.write("api/token", await kubectl(`create token ${await ofPod("serviceAccountName")}`));
  harness.write("api/ca.crt", harness.read("etc/kubernetes/pki/ca.crt"));
  return harness.run(
    "env",
    "KUBERNETES_SERVICE_HOST=127.0.0.1",
    `KUBERNETES_SERVICE_PORT=${port}`,
    `RECORD_PATH=${await ofPod('env[?(@.name=="RECORD_PATH")].value')}`,
    process.execPath,
    "-e",
    `require("${CHART}/files/record.mts").${name}().then(console.log)`,
  );
}
