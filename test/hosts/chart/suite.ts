/** The Helm chart on three nodes of kubeadm, with the commands of its guide. */
import path from "node:path";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { install } from "../../compat/programs/install.ts";
import { SEAWEEDFS } from "../../integration/backup/s3-server.ts";
import { ROOT } from "../../integration/program.ts";
import { Guide } from "../machines/guide.ts";
import { etcdImage } from "../machines/images.ts";
import { KubeadmCluster, kubernetesFiles } from "../machines/kubeadm-cluster.ts";
import type { Lan } from "../machines/lan.ts";
import { runHostSuite, type Share } from "../machines/run-on-lan.ts";
import { SKEIN_IMAGE } from "../machines/skein-image.ts";
import { ETCD_3_5_IMAGE, runBitnamiScenarios } from "./bitnami.ts";
import { runInstallationScenarios } from "./installations.ts";
import { IMAGE_MOUNT } from "./namespace.ts";
import { Operations } from "./operations.ts";
import { runReadReplicaScenario } from "./read-replicas.ts";

/** A volume is used only once, and the scheduler may put most pods on one node. */
const VOLUMES_PER_NODE = 24;
const GUIDE_NOT_RUN = {
  "install-the-chart/1": "there is no registry; the image is built by the same command beforehand",
};

async function files(): Promise<Share> {
  const share = await kubernetesFiles();
  install(SEAWEEDFS);
  return {
    ...share,
    "images/etcd-3.5.tar": await etcdImage("3.5", [ETCD_3_5_IMAGE]),
    deploy: path.join(ROOT, "deploy"),
  };
}

/** Accepts `--only REGEX` and `--hold MINUTES`. */
export function run(options: LongOptions): Promise<LongResult> {
  return runHostSuite(import.meta.filename, options, files);
}

async function startCluster(lan: Lan): Promise<KubeadmCluster> {
  const cluster = await KubeadmCluster.startNodes(lan, 3);
  // On a busy machine, a controller that misses the renewal of its lease would restart.
  const alone = { extraArgs: [{ name: "leader-elect", value: "false" }] };
  await cluster.init({ cluster: { controllerManager: alone, scheduler: alone } });
  await Promise.all(cluster.nodes.slice(1).map((node) => cluster.join(node, "worker")));
  await cluster.addVolumes("local", VOLUMES_PER_NODE);
  await cluster.addVolumes("hostPath", 3);
  await cluster.first.run(`
    mkdir -p ${IMAGE_MOUNT}
    ctr -n k8s.io images mount ${SKEIN_IMAGE} ${IMAGE_MOUNT}`);
  return cluster;
}

/** Runs all scenarios on one cluster. */
export async function onLan(lan: Lan): Promise<void> {
  const context = {
    lan,
    cluster: await startCluster(lan),
    guide: new Guide("docs/guides/kubernetes.md"),
  };
  console.log("the cluster is ready");
  const operations = new Operations(context);
  // Scenarios mostly wait for Kubernetes, so those in different namespaces run at the same time.
  await Promise.all([
    operations.runReleaseScenarios(),
    runBitnamiScenarios(context),
    runInstallationScenarios(context),
  ]);
  await runReadReplicaScenario(context);
  await operations.runNodeScenarios();
  if (!lan.runsAll) return;
  await lan.scenario("every command of the guide has run", async () => {
    context.guide.assertAllRun(GUIDE_NOT_RUN);
  });
}
