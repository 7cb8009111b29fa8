import assert from "node:assert/strict";
import { Agent } from "node:https";
import path from "node:path";
import { parse } from "yaml";
import { freePorts } from "../../integration/server-process.ts";
import type { Harness } from "./harness.ts";

/** kubeadm refuses to advertise loopback. Nothing connects to this documentation address. */
const ADVERTISED = "198.51.100.1";
/** The etcd flags that the harness replaces, because all members share one host. */
const PER_MEMBER = /^--(name|data-dir|initial-cluster|[a-z-]+-urls)=/;
/** A component exits when it cannot renew its lease, so the deadline must outlast an election. */
export const COMPONENT_FLAGS = [
  "--secure-port=0",
  "--leader-elect-lease-duration=120s",
  "--leader-elect-renew-deadline=100s",
];
/** The flag that connects kubectl or Helm to the API server. */
export const KUBECONFIG = "--kubeconfig=etc/kubernetes/super-admin.conf";
const LABELS = { app: "web" };
/** There is no kubelet: pods are bound to the node, but never run. */
const NODE = {
  apiVersion: "v1",
  kind: "Node",
  metadata: { name: "node" },
  status: { capacity: { cpu: "8", memory: "8Gi", pods: "100" } },
};
const POD = {
  containers: [{ name: "web", image: "web" }],
  tolerations: [{ operator: "Exists" }],
  terminationGracePeriodSeconds: 0,
};
/** Five pods, which no kubelet runs. */
export const DEPLOYMENT = {
  apiVersion: "apps/v1",
  kind: "Deployment",
  metadata: { name: "web" },
  spec: {
    replicas: 5,
    selector: { matchLabels: LABELS },
    template: { metadata: { labels: LABELS }, spec: POD },
  },
};

/** A control plane with kubeadm's flags and certificates schedules pods through a leader kill. */
export async function kubernetes(harness: Harness): Promise<void> {
  await startApiServer(harness);
  const kubectl = (line: string) => harness.run("kubectl", KUBECONFIG, ...line.split(" "));
  const startComponent = (name: string, flags: readonly string[]): void => {
    harness.start(name, [...commandOf(harness, name), ...flags]);
  };
  const untilScheduled = (count: number) =>
    harness.until(`${count} scheduled pods`, async () => {
      const list = await kubectl(
        "get pods --field-selector=spec.nodeName=node --chunk-size=7 -o name",
      );
      const pods = list.split("\n").filter((name) => name !== "");
      return pods.length === count && pods;
    });

  startComponent("kube-controller-manager", [
    ...COMPONENT_FLAGS,
    "--flex-volume-plugin-dir=plugins",
  ]);
  startComponent("kube-scheduler", COMPONENT_FLAGS);
  harness.write("objects.json", { apiVersion: "v1", kind: "List", items: [NODE, DEPLOYMENT] });
  await kubectl("create --validate=false -f objects.json");
  const before = await untilScheduled(5);
  const columns = "custom-columns=TYPE:.type,NAME:.object.metadata.name";
  harness.start("watch", [
    "kubectl",
    KUBECONFIG,
    "get",
    "pods",
    "-w",
    "--output-watch-events",
    "-o",
    columns,
  ]);
  const events = (type: string): number => harness.read("watch.log").split(type).length - 1;
  await harness.until("the watch to start", () => events("ADDED") === 5);

  await harness.killLeader();
  assert.deepEqual(await untilScheduled(5), before);
  await harness.until("a write", () => kubectl("scale deployment web --replicas=20"));
  await untilScheduled(20);
  await kubectl("delete deployment web");
  await untilScheduled(0);
  await harness.until("all watch events", () => events("ADDED") === 20 && events("DELETED") === 20);
  await harness.until("the API server's health checks", () => kubectl("get --raw /readyz"));
  await assertStreamsLists(harness);
}

/** From 1.37 on, an API server lists with RangeStream. If that is missing, it silently pages. */
async function assertStreamsLists(harness: Harness): Promise<void> {
  const version = await harness.run("kubeadm", "version", "-o", "short");
  if (Number(version.split(".")[1]) < 37) return;
  const metrics = `kubectl ${KUBECONFIG} get --raw /metrics | grep ^etcd_requests_total`;
  assert.match(await harness.run("sh", "-c", metrics), /operation="listStream"/u);
}

/** Starts the members, and an API server that stores its data in them. Returns their URLs. */
export async function startApiServer(
  harness: Harness,
  flags: readonly string[] = [],
  memberFlags: readonly string[] = [],
): Promise<string[]> {
  const [port] = await freePorts(1);
  await runKubeadm(harness, port!);
  const urls = (await startMembers(harness, memberFlags)).map((each) => `https://${each}`);
  await launchApiServer(harness, urls, flags);
  return urls;
}

/** After `runKubeadm`, starts an API server on the members at `urls`. Waits until it is ready. */
export async function launchApiServer(
  harness: Harness,
  urls: readonly string[],
  flags: readonly string[],
): Promise<void> {
  harness.start("kube-apiserver", [
    ...commandOf(harness, "kube-apiserver").filter((flag) => !flag.startsWith("--etcd-servers=")),
    "--bind-address=127.0.0.1",
    `--etcd-servers=${urls.join()}`,
    ...flags,
  ]);
  await harness.until("the API server", () =>
    harness.run("kubectl", KUBECONFIG, "get", "--raw", "/readyz"),
  );
}

/** The URL of an API server, and an agent with the credentials for it. */
export interface ApiConnection {
  readonly url: string;
  readonly agent: Agent;
}

/** Reads the administrator's kubeconfig. The caller destroys the agent. */
export function connectAsAdmin(harness: Harness): ApiConnection {
  type Entries<Name extends string> = [Record<Name, Record<string, string>>];
  const { clusters, users } = parse(harness.read("etc/kubernetes/super-admin.conf")) as {
    clusters: Entries<"cluster">;
    users: Entries<"user">;
  };
  const [{ cluster }] = clusters;
  const [{ user }] = users;
  const agent = new Agent({
    ca: atob(cluster["certificate-authority-data"]!),
    cert: atob(user["client-certificate-data"]!),
    key: atob(user["client-key-data"]!),
    keepAlive: true,
  });
  return { url: cluster["server"]!, agent };
}

/** Generates certificates, kubeconfigs and static pod manifests under the harness's directory. */
export async function runKubeadm(harness: Harness, bindPort: number): Promise<void> {
  const apiVersion = "kubeadm.k8s.io/v1beta4";
  const init = {
    apiVersion,
    kind: "InitConfiguration",
    localAPIEndpoint: { advertiseAddress: ADVERTISED, bindPort },
    nodeRegistration: { name: "control-plane", criSocket: "unix:///none" },
  };
  const cluster = {
    apiVersion,
    kind: "ClusterConfiguration",
    kubernetesVersion: await harness.run("kubeadm", "version", "-o", "short"),
    apiServer: { certSANs: ["127.0.0.1"] },
  };
  harness.write("kubeadm.yaml", `${JSON.stringify(init)}\n---\n${JSON.stringify(cluster)}\n`);
  // --rootfs calls chroot, which a user namespace permits.
  const kubeadm = ["--map-root-user", "kubeadm", `--rootfs=${harness.dir}`, "init", "phase"];
  for (const phase of ["certs all", "kubeconfig all", "etcd local", "control-plane all"]) {
    await harness.run("unshare", ...kubeadm, ...phase.split(" "), "--config=/kubeadm.yaml");
  }
  for (const name of ["super-admin", "controller-manager", "scheduler"]) {
    const file = `etc/kubernetes/${name}.conf`;
    harness.write(file, harness.read(file).replace(ADVERTISED, "127.0.0.1"));
  }
}

/** The command line in one of kubeadm's manifests, with its paths under the harness's directory. */
export function commandOf(harness: Harness, name: string): string[] {
  const pod = parse(harness.read(`etc/kubernetes/manifests/${name}.yaml`)) as {
    spec: { containers: [{ command: string[] }] };
  };
  return pod.spec.containers[0].command.map((word) =>
    word.replace("=/etc/", `=${harness.dir}/etc/`),
  );
}

/** Starts the members as kubeadm's manifest does, and waits until the manifest's probes pass. */
export async function startMembers(
  harness: Harness,
  moreFlags: readonly string[],
): Promise<string[]> {
  const pki = (name: string): string => path.join(harness.dir, "etc/kubernetes/pki/etcd", name);
  const tls = {
    caFile: pki("ca.crt"),
    certFile: pki("healthcheck-client.crt"),
    keyFile: pki("healthcheck-client.key"),
  };
  const metricsPorts = await freePorts(harness.shape.members);
  const metricsUrls = metricsPorts.map((port) => `http://127.0.0.1:${port}`);
  const [, ...flags] = commandOf(harness, "etcd");
  const endpoints = await harness.startCluster({
    flags: [...flags.filter((flag) => !PER_MEMBER.test(flag)), ...moreFlags],
    memberFlags: metricsUrls.map((url) => [`--listen-metrics-urls=${url}`]),
    scheme: "https",
    credentials: { tls },
  });
  for (const probe of metricsUrls.flatMap((url) => [`${url}/livez`, `${url}/readyz`])) {
    await harness.until(probe, async () => (await fetch(probe)).ok);
  }
  return endpoints;
}
