/** Releases with other values than the defaults. Each has a namespace of its own. */
import assert from "node:assert/strict";
import { Client } from "../../../src/client/index.ts";
import { FEATURES, OWN_SECRETS, parentChart } from "../../deploy/rendering.ts";
import { eventually } from "../../until.ts";
import { SKEIN_IMAGE } from "../machines/skein-image.ts";
import { type Context, INSTALL, inNamespace, type Namespace, UPGRADE } from "./namespace.ts";
import { printedCommand } from "./namespace.ts";

const PASSWORD_LOGIN = "auth.enabled=true,auth.rootPasswordSecret=root,networkPolicy.enabled=true";
const USERS =
  "auth: {enabled: true, users: [{name: app, permissions: [{prefix: app/, access: read}]}]}";

const skeinctl = (pod: string, line: string) => `kubectl exec ${pod} -- skeinctl ${line}`;

async function installSubcharts({ cluster }: Context, namespace: Namespace): Promise<void> {
  const shared = { name: "shared", mountPath: "/shared" };
  const extra = (name: string, script: string) => [
    { name, image: SKEIN_IMAGE, command: ["sh", "-c", script], volumeMounts: [shared] },
  ];
  const values = {
    global: { imageRegistry: "registry.example.com", storageClass: "local" },
    skein: { enabled: false },
    meta: {
      replicas: 1,
      tls: { enabled: false },
      service: { type: "NodePort", nodePort: 32379 },
      extraVolumes: [{ name: "shared", emptyDir: {} }],
      extraVolumeMounts: [shared],
      extraInitContainers: extra("before", "echo before > /shared/order"),
      extraContainers: extra(
        "beside",
        "echo beside >> /shared/order; trap exit TERM; sleep 1d & wait",
      ),
    },
    locks: { replicas: 1, fullnameOverride: "etcd", storage: { existingClaim: "own" } },
  };
  const claim = {
    apiVersion: "v1",
    kind: "PersistentVolumeClaim",
    metadata: { name: "own" },
    spec: { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: "1Gi" } } },
  };
  await namespace.run("kubectl create -f -", JSON.stringify(claim));
  await namespace.run(
    "mkdir -p parent/charts; cp -r deploy/helm/skein parent/charts; cat > parent/Chart.yaml",
    parentChart(),
  );
  await namespace.run("helm install app ./parent --values - --wait", JSON.stringify(values));
  assert.equal(await namespace.field("pvc", "..metadata.name"), "data-app-meta-0 own");
  assert.equal(
    await namespace.run("kubectl exec app-meta-0 -- cat /shared/order"),
    "before\nbeside",
  );

  const client = new Client({ endpoints: `http://${cluster.first.address}:32379` });
  await client.kv.put("owner", "meta").finally(() => client.close());
  await namespace.run(skeinctl("etcd-0", "put owner locks"));
  // Neither alias may take the other's StatefulSet for an earlier name of its own.
  await namespace.run("helm upgrade app ./parent --reuse-values --wait");
  assert.equal(await namespace.run(skeinctl("app-meta-0", "get owner")), "owner\nmeta");
  assert.equal(await namespace.run(skeinctl("etcd-0", "get owner")), "owner\nlocks");
  const renaming = "helm upgrade app ./parent --reuse-values --set meta.fullnameOverride=other";
  await namespace.fails(renaming, /cannot be changed from app-meta to other/);
  const replacing = "--set meta.enabled=false,skein.enabled=true";
  await namespace.fails(`helm upgrade app ./parent --reuse-values ${replacing}`, /empty cluster/);
}

/** An open cluster on a claim of another release gets a password, at first from a wrong Secret. */
async function enableAuthLater(_: Context, namespace: Namespace): Promise<void> {
  const values = "--set replicas=1,tls.enabled=false";
  await namespace.run(`
    ${INSTALL.replace("install skein", "install old")} ${values} --wait
    helm uninstall old --wait
    kubectl wait --for=delete pod/old-skein-0 --timeout=200s
    ${INSTALL} ${values},storage.existingClaim=data-old-skein-0 --wait`);
  await namespace.until(`${skeinctl("skein-0", "member list")} | grep '//skein-0.*:2380'`);

  const enable = `${UPGRADE} --set ${PASSWORD_LOGIN} --wait`;
  const anonymous = "kubectl exec skein-0 -- env -u ETCDCTL_USER skeinctl get key";
  await namespace.run(
    "echo secret | kubectl create secret generic root --from-file=password=/dev/stdin",
  );
  await namespace.fails(enable.replace(" --wait", ""), /has a line break[^]*post-upgrade/);
  assert.match(await namespace.run("helm status skein"), /DESCRIPTION: .*fails-if-store-is-open/);
  await namespace.logged("skein-0", "will not serve a store without authentication");
  await namespace.run(`
    kubectl delete secret root
    kubectl create secret generic root --from-literal=password=secret
    kubectl delete pod skein-0
    ${enable}`);
  await namespace.fails(anonymous, /user name is empty/);
}

/** A release is installed again on its volumes, with fewer pods and with a wrong password. */
async function installAgain(_: Context, namespace: Namespace): Promise<void> {
  const install = `${INSTALL} --set tls.enabled=false --wait`;
  const uninstall = `
    helm uninstall skein --wait
    kubectl wait --for=delete pod/skein-0 pod/skein-1 pod/skein-2 --timeout=200s`;
  await namespace.run(`${install} ${uninstall}\n${install} --set replicas=2`);
  assert.doesNotMatch(await namespace.run(skeinctl("skein-0", "member list")), /skein-2/);
  await namespace.run(`${uninstall}
    echo secret | kubectl create secret generic root --from-file=password=/dev/stdin`);
  const auth = `--set replicas=2,${PASSWORD_LOGIN}`;
  await namespace.fails(`${install.replace(" --wait", "")} ${auth}`, /has a line break/);
  await namespace.logged("skein-0", "will not serve a store without authentication");
}

async function useHostPath({ guide }: Context, namespace: Namespace): Promise<void> {
  await namespace.run(`${INSTALL} --set storage.className=hostpath`);
  for (const pod of ["skein-0", "skein-1", "skein-2"]) {
    const log = await namespace.logged(pod, "--set volumePermissions.enabled=true");
    assert.doesNotMatch(log, /--data-dir/);
  }
  // No pod is ready, so only the chart's hook can bring this change to all of them.
  await namespace.run(guide.commands("correct-a-mistake/2"));
  await namespace.run(skeinctl("skein-2", "put key kept"));
  assert.equal(await namespace.run("kubectl exec skein-2 -- stat -c %u data/skein"), "1000");
}

/** The API server validates the objects of every feature, and their pods' security. */
async function validateFeatures(namespace: Namespace): Promise<void> {
  const anyUser = ["runAsUser", "runAsGroup", "fsGroup"].map(
    (id) => `podSecurityContext.${id}=null`,
  );
  await namespace.run(
    `kubectl label ns ${namespace.name} pod-security.kubernetes.io/warn=restricted`,
  );
  for (const values of [OWN_SECRETS, `tls.enabled=false,${anyUser.join()}`]) {
    await namespace.run(`
      helm template ${"r".repeat(53)} deploy/helm/skein --set '${FEATURES},${values}' > all.yaml
      kubectl create --dry-run=server --validate=strict --warnings-as-errors -f all.yaml`);
  }
}

async function assertReadOnlyUser(namespace: Namespace): Promise<void> {
  const client = new Client(await namespace.tlsConnection("skein-user-app-tls"));
  try {
    // A Service leads to a pod only some time after the pod has become ready.
    const stored = await eventually(() => client.kv.get("app/key"));
    assert.equal(stored?.value.toString(), "confidential");
    await assert.rejects(client.kv.put("app/key", "changed"), /permission denied/);
  } finally {
    client.close();
  }
}

async function secureAndRestore({ guide }: Context, namespace: Namespace) {
  await namespace.run(guide.commands("encryption/1"));
  await namespace.run(guide.commands("users-without-tls/1"));
  const values = "replicas=1,encryption.keySecret=skein-key,auth.rootPasswordSecret=skein-root";
  await namespace.run("cat > users.yaml", USERS);
  // With authentication, an installation waits for a job, which has the wrong image too.
  const mistake = `${INSTALL} --set ${values},image.tag=wrong --values users.yaml --timeout 15s`;
  await namespace.fails(mistake, /failed post-install/);
  await namespace.until("kubectl get pod skein-0 | grep -E 'ErrImagePull|ImagePullBackOff'");
  await namespace.run(guide.commands("correct-a-mistake/1"));
  await namespace.logged("skein-0", "the users are up to date");
  await namespace.run(skeinctl("skein-0", "put app/key confidential"));
  await assertReadOnlyUser(namespace);
  await namespace.fails("kubectl exec skein-0 -- grep -r confidential data", /exit code 1/);
  const authOff = "--set auth.enabled=false,auth.users=null,auth.rootPasswordSecret=";
  await namespace.fails(`${UPGRADE} ${authOff}`, /auth.enabled cannot be changed/);
  await namespace.run(guide.commands("use-a-single-snapshot/1"));

  // The only member's files are damaged, so it fails at each start.
  await namespace.run(`
    kubectl exec skein-0 -- sh -c 'for file in data/skein/member/wal/*.wal; do echo x > $file; done'
    kubectl delete pod skein-0`);
  await namespace.until("kubectl get pod skein-0 | grep -E 'Error|CrashLoopBackOff'");
  await namespace.run(guide.commands("pause-a-pod/1"));
  await namespace.logged("skein-0", "listed in `paused`");
  const restore = guide.commands("use-a-single-snapshot/2");
  await namespace.run(printedCommand(await namespace.run(`exec 2>&1\n${restore}`)));
  await namespace.run(guide.commands("pause-a-pod/2"));
  await namespace.ready(1);
  await assertReadOnlyUser(namespace);
}

async function loseAllVolumes(_: Context, namespace: Namespace): Promise<void> {
  const certificate = () => namespace.field("secret/skein-server-tls", ".data.ca\\.crt");
  await validateFeatures(namespace);
  await namespace.run(`${INSTALL} --set replicas=1 --wait`);
  await namespace.until("kubectl get configmap skein-record -o json | jq -e .data.started");
  await namespace.run(`${UPGRADE} --set 'tls.extraHosts={skein.example.com}'`);
  await namespace.loseVolumes("skein-0");
  await namespace.logged("skein-0", "this release has had a cluster since");
  await namespace.run("kubectl exec skein-0 -- node config/entry.mts bootstrap");
  await namespace.ready(1);
  await namespace.run(skeinctl("skein-0", "put key kept"));

  const before = await certificate();
  await namespace.run(`helm uninstall skein --wait\n${INSTALL} --set replicas=1 --wait`);
  assert.equal(await certificate(), before, "the CA outlives the release");
  assert.equal(await namespace.until(skeinctl("skein-0", "get key")), "key\nkept");
}

const SCENARIOS = [
  { title: "two subcharts with aliases", name: "parent", allowsRoot: true, body: installSubcharts },
  { title: "a hostPath volume of root", name: "host-path", allowsRoot: true, body: useHostPath },
  { title: "users, encryption, and a damaged member", name: "secure", body: secureAndRestore },
  { title: "the record and the CA outlive the volumes", name: "record", body: loseAllVolumes },
  { title: "a claim of another release gets a password", name: "later", body: enableAuthLater },
  { title: "another installation on the same volumes", name: "again", body: installAgain },
];

/** Runs the scenarios of this file. */
export async function runInstallationScenarios(context: Context): Promise<void> {
  for (const { title, name, allowsRoot = false, body } of SCENARIOS) {
    await inNamespace(context, { title: `values: ${title}`, name, allowsRoot }, (namespace) =>
      body(context, namespace),
    );
  }
}
