/** A control plane under load, and the steps that the kubeadm guide has for it. */
import assert from "node:assert/strict";
import { copyFileSync, mkdtempSync, readFileSync } from "node:fs";
import path from "node:path";
import { parse } from "yaml";
import { Client, type ClientOptions, EtcdError, GrpcCode } from "../../../src/client/index.ts";
import type { Box, Outcome } from "../machines/box.ts";
import type { Guide } from "../machines/guide.ts";
import { KubeadmCluster } from "../machines/kubeadm-cluster.ts";
import type { Lan } from "../machines/lan.ts";
import { Load } from "../machines/load.ts";
import { SKEIN_IMAGE } from "../machines/skein-image.ts";

/** The two images of the guide. Here both have the same content. */
export const FIRST_IMAGE = "registry.example.com/skein-0.1.0/etcd:3.7.5";
export const NEXT_IMAGE = "registry.example.com/skein-0.2.0/etcd:3.7.5";
const MANIFEST = "/etc/kubernetes/manifests/etcd.yaml";
const PKI = "/etc/kubernetes/pki/etcd";
/** Ends a call that hangs. No scenario asserts a duration. */
const CALL_MS_MAX = 120_000;
/** kubeadm gives its test Job a fixed 15 s, which a busy machine can miss several times. */
const UPGRADE_TRIES_MAX = 8;
/**
 * Before a kubelet starts a changed member, it waits for an API server that has no store. This
 * shortens that wait, which is otherwise 34 s for each replacement.
 */
const API_SERVER = { extraArgs: [{ name: "request-timeout", value: "10s" }] };

/** What a member is, as it answers itself: `Skein`, or etcd with its release. */
export type Program = "Skein" | "etcd 3.5" | "etcd 3.6";

/** The fields of the etcd container that the scenarios look at. */
interface Container {
  readonly image: string;
  readonly command: readonly string[];
}

/** The `etcd` section of a ClusterConfiguration, and its other fields. */
export interface ClusterFields {
  readonly etcd: { readonly local: Readonly<Record<string, unknown>> };
}

/** The nodes of one cluster, and the writes that its store has acknowledged. */
export class ControlPlane {
  readonly guide: Guide;
  readonly cluster: KubeadmCluster;
  /** The nodes that have a member. */
  readonly members = new Set<Box>();
  /** Has the certificates of the load. */
  readonly #folder: string;
  readonly #load = new Load();
  /** The names of the ConfigMaps that an API server has acknowledged. */
  readonly #objects: string[] = [];

  private constructor(lan: Lan, guide: Guide, cluster: KubeadmCluster) {
    this.#folder = mkdtempSync(path.join(lan.folder, "certificates-"));
    this.guide = guide;
    this.cluster = cluster;
  }

  /** Starts nodes that already have the images, as if the guide's first steps had been taken. */
  static async start(lan: Lan, guide: Guide, count: number, prefix: string): Promise<ControlPlane> {
    const cluster = await KubeadmCluster.startNodes(lan, count, prefix);
    for (const node of cluster.nodes) {
      await node.run(`ctr -n k8s.io images tag ${SKEIN_IMAGE} ${FIRST_IMAGE} ${NEXT_IMAGE}`);
    }
    return new ControlPlane(lan, guide, cluster);
  }

  get first(): Box {
    return this.cluster.first;
  }

  /** Stops the load and the nodes. */
  async stop(): Promise<void> {
    await this.#load.stop();
    for (const node of this.cluster.nodes) await node.powerOff();
  }

  /** Runs a script in a shell that has the guide's definitions, and answers yes to a question. */
  outcomeOf(node: Box, script: string): Promise<Outcome> {
    const definitions = this.guide.commands("prepare-a-node/2");
    return node.outcomeOf(`${definitions}\n${script}`, { input: "y\n" });
  }

  /** Like `outcomeOf`, but asserts success. Returns the output of both streams. */
  async run(node: Box, script: string): Promise<string> {
    const { code, output } = await this.outcomeOf(node, `set -e\n${script}`);
    assert.equal(code, 0, `on ${node.name}:\n${script}\n${output}`);
    return output;
  }

  /** Runs a block of the guide, which must succeed. */
  follow(node: Box, block: string, replacements: Record<string, string> = {}): Promise<string> {
    return this.run(node, this.guide.commands(block, replacements));
  }

  /** The ClusterConfiguration that the guide writes for a new cluster. */
  async configurationOfGuide(): Promise<ClusterFields> {
    await this.follow(this.first, "create-a-cluster/1", { "k8s.example.com": this.first.address });
    return parse(await this.first.run("cat kubeadm.yaml")) as ClusterFields;
  }

  /** Runs `kubeadm init`. The load starts as soon as kubeadm has written the certificates. */
  async init(fields: ClusterFields): Promise<void> {
    const cluster = { ...fields, apiServer: API_SERVER };
    await this.first.write("/root/kubeadm.yaml", this.cluster.configuration({ cluster }));
    await Promise.all([this.follow(this.first, "create-a-cluster/2"), this.#startLoad()]);
    await this.cluster.afterInit();
    this.members.add(this.first);
  }

  async #startLoad(): Promise<void> {
    await this.first.until(`test -e ${MANIFEST}`);
    // An upgrade renews the files on the node.
    for (const name of ["ca.crt", "healthcheck-client.crt", "healthcheck-client.key"]) {
      copyFileSync(path.join(this.first.root, PKI, name), path.join(this.#folder, name));
    }
    this.#load.start(this.#connection(this.cluster.nodes));
  }

  #connection(nodes: readonly Box[]): ClientOptions {
    return {
      endpoints: nodes.map((node) => `https://${node.address}:2379`),
      tls: {
        caFile: path.join(this.#folder, "ca.crt"),
        certFile: path.join(this.#folder, "healthcheck-client.crt"),
        keyFile: path.join(this.#folder, "healthcheck-client.key"),
      },
    };
  }

  /** Adds a control-plane node with the command that the guide's block prints. */
  async join(node: Box): Promise<void> {
    const printed = await this.follow(this.first, "add-or-remove-a-node/1");
    const command = /^kubeadm join .*--control-plane.*$/m.exec(printed)?.[0];
    assert.ok(command !== undefined, printed);
    await node.run(`${command} --ignore-preflight-errors=all`);
    this.members.add(node);
    await this.run(node, `kubectl wait --for=condition=Ready --timeout=5m node/${node.name}`);
  }

  /** Upgrades the first node to the version of Kubernetes that it has. Returns the output. */
  async upgradeApply(): Promise<string> {
    const script = this.guide.commands("kubernetes/1");
    for (let tries = 1; ; tries += 1) {
      const { code, output } = await this.outcomeOf(this.first, script);
      if (code === 0) return output;
      assert.ok(output.includes("[ERROR CreateJob]") && tries < UPGRADE_TRIES_MAX, output);
    }
  }

  /** The etcd container in the node's manifest. */
  containerOf(node: Box): Container {
    const text = readFileSync(path.join(node.root, MANIFEST), "utf8");
    return (parse(text) as { spec: { containers: [Container] } }).spec.containers[0];
  }

  /** Asks the node's member what it is, and which release's format its data has. */
  async inspect(node: Box): Promise<{ program: string; format: string; memberCount: number }> {
    const client = new Client({ ...this.#connection([node]), timeoutMs: CALL_MS_MAX });
    const releaseIn = (version: string) => version.split(".", 2).join(".");
    try {
      const { version, storageVersion } = await client.maintenance.status();
      const { members } = await client.cluster.memberList();
      const program = (await isSkein(client)) ? "Skein" : `etcd ${releaseIn(version)}`;
      const voters = members.filter((member) => !member.isLearner);
      return { program, format: releaseIn(storageVersion || version), memberCount: voters.length };
    } finally {
      client.close();
    }
  }

  /** Waits until the kubelet reports that the node's member runs the manifest's image. */
  async awaitPod(node: Box): Promise<void> {
    const kubectl = "kubectl --kubeconfig /etc/kubernetes/admin.conf -n kube-system";
    const isReady = '.status.conditions[] | select(.type == "Ready").status == "True"';
    const hasImage = `.spec.containers[0].image == "${this.containerOf(node).image}"`;
    const pod = `${kubectl} get pod etcd-${node.name} -o json`;
    await node.until(`${pod} > pod.json; jq -e '${hasImage} and (${isReady})' pod.json`);
  }

  /**
   * Asserts that the node runs `program`, that its member and its API server take writes, and that
   * both have every write that any node has acknowledged.
   */
  async check(node: Box, program: Program): Promise<void> {
    await this.awaitPod(node);
    const found = await this.inspect(node);
    assert.equal(found.program, program, `the member of ${node.name}`);
    assert.equal(found.memberCount, this.members.size, "the number of voters");
    await this.#load.progress();
    await this.#load.verify(this.#connection([node]));

    const server = `--server https://${node.address}:6443`;
    const kubectl = `kubectl --kubeconfig /etc/kubernetes/admin.conf ${server}`;
    const name = `written-${this.#objects.length}`;
    const object = { apiVersion: "v1", kind: "ConfigMap", metadata: { name }, data: { name } };
    await node.until(`echo '${JSON.stringify(object)}' | ${kubectl} apply --server-side -f -`);
    this.#objects.push(name);
    const listed = await node.until(
      `${kubectl} get configmaps -o jsonpath='{.items[*].data.name}'`,
    );
    assert.deepEqual(listed.split(" ").toSorted(), this.#objects.toSorted());
  }

  /** Runs a block on one node at a time, after which that node must run `program`. */
  async roll(block: string, program: Program): Promise<void> {
    for (const node of this.members) {
      await this.follow(node, block);
      // The block must not end early, or an operator would stop the next member too soon.
      assert.equal((await this.inspect(node)).program, program, `right after ${block}`);
      await this.check(node, program);
    }
  }
}

/** Skein reports etcd's version, so only its own service tells them apart. */
async function isSkein(client: Client): Promise<boolean> {
  try {
    await client.settings.get();
    return true;
  } catch (error) {
    if (error instanceof EtcdError && error.grpcCode === GrpcCode.unimplemented) return false;
    throw error;
  }
}

/** The steps in the life of one cluster, by name. Each needs the ones before it. */
export type Steps = Readonly<Record<string, (plane: ControlPlane) => Promise<void>>>;
