/** A real kubeadm cluster whose nodes are boxes, with containerd, kubelets, DNS and Services. */
import { readFileSync } from "node:fs";
import path from "node:path";
import { install } from "../../compat/programs/install.ts";
import type { Box } from "./box.ts";
import { execute, machineTree } from "./cache.ts";
import { etcdImage, imageFile } from "./images.ts";
import type { Lan } from "./lan.ts";
import { boxFiles, type Share } from "./run-on-lan.ts";
import { skeinImage } from "./skein-image.ts";

/** Later kubelets may refuse cgroup v1, which the boxes need. */
export const KUBERNETES_VERSION = "1.34.3";
/** The tags that this version of kubeadm asks for. */
export const KUBEADM_ETCD_IMAGE = "registry.k8s.io/etcd:3.6.5-0";
/** Its container only sleeps, so it also serves for any pod that must run. */
export const PAUSE_IMAGE = "registry.k8s.io/pause:3.10.1";
const COREDNS_IMAGE = "registry.k8s.io/coredns/coredns:v1.12.1";
const SERVERS = ["kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy"];
const CONDA_PACKAGES = [
  ...["server", "node", "client"].map((part) => `kubernetes-${part}=${KUBERNETES_VERSION}`),
  "kubernetes-helm=4.2.0",
  "coredns=1.8.4",
];
const KUBEADM_API = "kubeadm.k8s.io/v1beta4";
const TOKEN = "abcdef.0123456789abcdef";
const CERTIFICATE_KEY = "01".repeat(32);
const SERVICE_SUBNET = "10.96.0.0/12";

/** Adds iptables to an image, for kube-proxy. */
const iptablesScript = (machine: string) => `
  tar -xf '${machine}' --wildcards ./usr/sbin/xtables-nft-multi ./etc/protocols \
    './usr/lib/*/xtables' './usr/lib/*/libxtables*' './usr/lib/*/libnf*' './usr/lib/*/libmnl*' \
    './usr/lib/*/libnetfilter*'
  for tool in ip{,6}tables{,-save,-restore}; do ln -s xtables-nft-multi usr/sbin/$tool; done`;

/** The part of the share that a cluster needs. Each node imports all files of /share/images. */
export async function kubernetesFiles(): Promise<Share> {
  const boxes = await boxFiles();
  const bin = install({ conda: CONDA_PACKAGES });
  // One image serves for all of these programs, since only CoreDNS relies on the entry point.
  const servers = await imageFile("kubernetes", {
    tags: [
      ...SERVERS.map((name) => `registry.k8s.io/${name}:v${KUBERNETES_VERSION}`),
      COREDNS_IMAGE,
    ],
    programs: [...SERVERS, "coredns"].map((name) => path.join(bin, name)),
    config: { Entrypoint: ["coredns"] },
    script: iptablesScript(await machineTree()),
  });
  const pause = await imageFile("pause", {
    tags: [PAUSE_IMAGE],
    programs: [],
    // Before an upgrade, kubeadm runs a Job with the argument -v, and waits for its end.
    config: { Entrypoint: ["sh", "-c", 'test "$1" = -v || exec sleep infinity', "pause"] },
  });
  const tools = ["kubeadm", "kubelet", "kubectl", "helm"];
  return {
    ...boxes,
    ...Object.fromEntries(tools.map((name) => [`bin/${name}`, path.join(bin, name)])),
    "images/kubernetes.tar": servers,
    "images/pause.tar": pause,
    "images/etcd.tar": await etcdImage("3.6", [KUBEADM_ETCD_IMAGE]),
    "images/skein.tar": await skeinImage(),
  };
}

/** Fields that are added to kubeadm's configuration. */
export interface InitOptions {
  /** Fields of the InitConfiguration, such as `patches`. */
  readonly init?: object;
  /** Fields of the ClusterConfiguration, such as `etcd`. */
  readonly cluster?: object;
}

/** The pods of the node at 10.77.0.N get addresses in 10.244.N.0/24. */
function podSubnetOf(node: Box): string {
  return `10.244.${node.address.split(".").at(-1)}.0/24`;
}

/** Nodes `n1`, `n2` and so on. kubectl and helm work on every node that has joined. */
export class KubeadmCluster {
  readonly nodes: readonly Box[];
  #volumeCount = 0;

  private constructor(nodes: readonly Box[]) {
    this.nodes = nodes;
  }

  /**
   * Starts the boxes, with containerd and the images. The suite's process can dial their pods.
   * @param prefix Begins the name of each node. Each cluster of a run needs its own.
   */
  static async startNodes(lan: Lan, count: number, prefix = "n"): Promise<KubeadmCluster> {
    const nodes: Box[] = [];
    while (nodes.length < count) nodes.push(await lan.box(`${prefix}${nodes.length + 1}`));
    const cluster = new KubeadmCluster(nodes);
    for (const node of nodes) {
      execute(["ip", "route", "replace", podSubnetOf(node), "via", node.address]);
      await cluster.#startDaemons(node);
    }
    // The first node's kube-proxy forwards what the suite sends to the address of a Service.
    execute(["ip", "route", "replace", SERVICE_SUBNET, "via", cluster.first.address]);
    const importImages = "for file in /share/images/*; do ctr -n k8s.io images import $file; done";
    await Promise.all(nodes.map((node) => node.run(importImages)));
    return cluster;
  }

  /** The node of `kubeadm init`, whose address is the endpoint of the control plane. */
  get first(): Box {
    return this.nodes[0]!;
  }

  async #startDaemons(node: Box): Promise<void> {
    const others = this.nodes.filter((other) => other !== node);
    const routes = others.map((other) => `ip route add ${podSubnetOf(other)} via ${other.address}`);
    const script = readFileSync(path.join(import.meta.dirname, "node-setup.sh"), "utf8");
    await node.run(`set -- ${podSubnetOf(node)} ${PAUSE_IMAGE}\n${script}\n${routes.join("\n")}`);
    await node.startDaemon("containerd", "exec containerd");
    await node.until("ctr version");
    await node.startDaemon("kubelet", "exec /usr/local/sbin/keep-kubelet-running");
  }

  /** Starts a node again after `powerOff`. */
  async powerOn(node: Box): Promise<void> {
    await node.powerOn();
    await this.#startDaemons(node);
  }

  /** A file for `kubeadm init --config`, with the settings that a box needs. */
  configuration({ init, cluster }: InitOptions = {}): string {
    const documents = [
      {
        apiVersion: KUBEADM_API,
        kind: "InitConfiguration",
        nodeRegistration: { taints: [], imagePullPolicy: "Never", ignorePreflightErrors: ["all"] },
        certificateKey: CERTIFICATE_KEY,
        bootstrapTokens: [{ token: TOKEN }],
        ...init,
      },
      {
        apiVersion: KUBEADM_API,
        kind: "ClusterConfiguration",
        kubernetesVersion: `v${KUBERNETES_VERSION}`,
        controlPlaneEndpoint: `${this.first.address}:6443`,
        networking: { podSubnet: "10.244.0.0/16", serviceSubnet: SERVICE_SUBNET },
        ...cluster,
      },
      {
        apiVersion: "kubelet.config.k8s.io/v1beta1",
        kind: "KubeletConfiguration",
        cgroupDriver: "cgroupfs",
        featureGates: { KubeletInUserNamespace: true },
        failSwapOn: false,
        resolvConf: "/etc/resolv.conf",
        // The host's disk may be almost full, and a deleted image cannot be pulled again.
        imageGCHighThresholdPercent: 100,
        evictionHard: { "nodefs.available": "0%", "imagefs.available": "0%" },
      },
      {
        apiVersion: "kubeproxy.config.k8s.io/v1alpha1",
        kind: "KubeProxyConfiguration",
        // These would be machine-wide settings.
        conntrack: { maxPerCore: 0, tcpEstablishedTimeout: "0s", tcpCloseWaitTimeout: "0s" },
      },
    ];
    return documents.map((document) => `---\n${JSON.stringify(document)}\n`).join("");
  }

  /** Runs `kubeadm init` on the first node, and returns when DNS works. */
  async init(options: InitOptions = {}): Promise<void> {
    await this.first.write("/root/kubeadm.yaml", this.configuration(options));
    await this.first.run("kubeadm init --config kubeadm.yaml --upload-certs");
    await this.afterInit();
  }

  /** What `init` does after kubeadm, for a scenario that has run kubeadm itself. */
  async afterInit(): Promise<void> {
    // conda-forge's CoreDNS is older than kubeadm's options, and it has no server to forward to.
    await this.first.run(`
      install -D /etc/kubernetes/admin.conf .kube/config
      kubectl -n kube-system get configmap coredns -o json |
        jq '.data.Corefile |= gsub("(cache 30 [{]|forward )[^}]*[}]|loop"; "")' |
        kubectl replace -f -
      kubectl -n kube-system delete pod -l k8s-app=kube-dns --wait=false
      kubectl -n kube-system rollout status deployment/coredns`);
  }

  /** A file for `kubeadm join --config`. `fields` are added to the JoinConfiguration. */
  joinConfiguration(role: "worker" | "control-plane", fields: object = {}): string {
    const apiServerEndpoint = `${this.first.address}:6443`;
    const bootstrapToken = { apiServerEndpoint, token: TOKEN, unsafeSkipCAVerification: true };
    return JSON.stringify({
      apiVersion: KUBEADM_API,
      kind: "JoinConfiguration",
      nodeRegistration: { taints: [], imagePullPolicy: "Never", ignorePreflightErrors: ["all"] },
      discovery: { bootstrapToken },
      controlPlane: role === "worker" ? undefined : { certificateKey: CERTIFICATE_KEY },
      ...fields,
    });
  }

  /** Runs `kubeadm join` on a node, and returns when the node is ready. */
  async join(node: Box, role: "worker" | "control-plane", fields: object = {}): Promise<void> {
    await node.write("/root/join.yaml", this.joinConfiguration(role, fields));
    await node.run("kubeadm join --config join.yaml");
    await node.write("/root/.kube/config", await this.first.run("cat .kube/config"));
    await node.until(`kubectl wait --for=condition=Ready node/${node.name}`);
  }

  /**
   * Creates empty volumes on every node, in /var/volumes, for the storage class named `kind`.
   * `local` is the default class; as on a cloud disk, the kubelet applies a pod's `fsGroup` to it.
   * A `hostPath` volume stays root's.
   */
  async addVolumes(kind: "local" | "hostPath", countPerNode: number): Promise<void> {
    const storageClassName = kind.toLowerCase();
    const isDefault = { "storageclass.kubernetes.io/is-default-class": String(kind === "local") };
    const items: object[] = [
      {
        apiVersion: "storage.k8s.io/v1",
        kind: "StorageClass",
        metadata: { name: storageClassName, annotations: isDefault },
        provisioner: "kubernetes.io/no-provisioner",
        volumeBindingMode: "WaitForFirstConsumer",
      },
    ];
    for (const node of this.nodes) {
      const onNode = { key: "kubernetes.io/hostname", operator: "In", values: [node.name] };
      const folders: string[] = [];
      while (folders.length < countPerNode) {
        this.#volumeCount += 1;
        const name = `${node.name}-${storageClassName}-${this.#volumeCount}`;
        folders.push(`/var/volumes/${name}/lost+found`);
        const spec = {
          capacity: { storage: "100Gi" },
          accessModes: ["ReadWriteOnce"],
          storageClassName,
          [kind]: { path: `/var/volumes/${name}` },
          nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [onNode] }] } },
        };
        items.push({ apiVersion: "v1", kind: "PersistentVolume", metadata: { name }, spec });
      }
      await node.run(`mkdir -p -m 700 ${folders.join(" ")}`);
    }
    const input = JSON.stringify({ apiVersion: "v1", kind: "List", items });
    await this.first.run("kubectl apply -f -", { input });
  }
}
