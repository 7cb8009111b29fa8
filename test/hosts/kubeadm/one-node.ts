/** Control planes of one node, where a member that does not start takes the whole API with it. */
import assert from "node:assert/strict";
import { KUBEADM_ETCD_IMAGE } from "../machines/kubeadm-cluster.ts";
import { type ControlPlane, FIRST_IMAGE, type Steps } from "./control-plane.ts";

/** The etcd of Kubernetes 1.33. For this tag, kubeadm 1.34 writes the flags that 1.33 writes. */
export const OLD_ETCD_TAG = "3.5.24-0";
const OLD_FLAG = "--experimental-initial-corrupt-check=true";
const NEW_FLAG = "--feature-gates=InitialCorruptCheck=true";
/** Shortens kubeadm's wait for a member that never starts. */
const IMPATIENT_UPGRADE = {
  apiVersion: "kubeadm.k8s.io/v1beta4",
  kind: "UpgradeConfiguration",
  timeouts: { upgradeManifests: "45s" },
};

/** Asserts that a script fails, and leaves the manifest as it was. Returns the output. */
async function refused(plane: ControlPlane, script: string): Promise<string> {
  const before = plane.containerOf(plane.first);
  const { code, output } = await plane.outcomeOf(plane.first, script);
  assert.notEqual(code, 0, output);
  assert.deepEqual(plane.containerOf(plane.first), before);
  return output;
}

/**
 * The kubelet restarts an API server that has had no etcd for about 80 s, and that server still
 * answers while it shuts down. A restart of our own keeps this from surprising a later step.
 */
async function restartApiServer({ first }: ControlPlane): Promise<void> {
  await first.run("mv /etc/kubernetes/manifests/kube-apiserver.yaml .");
  await first.until("! pgrep -x kube-apiserver");
  await first.run("mv kube-apiserver.yaml /etc/kubernetes/manifests/");
  await first.until("kubectl --kubeconfig /etc/kubernetes/admin.conf get --raw /readyz");
}

/** A cluster whose creator has changed the image and nothing else, so that it has version 3.7. */
export const ONLY_THE_IMAGE: Steps = {
  async "init with kubeadm's unchanged manifest"(plane) {
    const { extraEnvs, ...local } = (await plane.configurationOfGuide()).etcd.local;
    assert.ok(extraEnvs !== undefined);
    await plane.init({ etcd: { local } });
    await plane.check(plane.first, "Skein");
    const { command } = plane.containerOf(plane.first);
    assert.equal(command[0], "etcd");
    assert.ok(command.includes(NEW_FLAG));
    assert.equal((await plane.inspect(plane.first)).format, "3.7");
  },

  async "an upgrade keeps the image"(plane) {
    await plane.upgradeApply();
    assert.equal(plane.containerOf(plane.first).image, FIRST_IMAGE);
    await plane.check(plane.first, "Skein");
  },

  async "the way back stops at its first step"(plane) {
    const output = await refused(plane, plane.guide.commands("go-back-to-etcd/1"));
    assert.match(output, /Run: skeinctl downgrade enable 3\.6/);
    assert.match(await plane.run(plane.first, "cluster_config"), /imageTag: 3\.7\.5/);
  },

  async "an upgrade with kubeadm's own etcd keeps the API"(plane) {
    await plane.run(plane.first, "configure_etcd 'imageRepository: null, imageTag: null'");
    assert.match(await plane.upgradeApply(), /Skipping etcd upgrade/);
    await plane.check(plane.first, "Skein");
  },

  async "the node's step does not start an etcd that cannot read the data"(plane) {
    const output = await refused(plane, plane.guide.commands("go-back-to-etcd/2"));
    assert.match(output, /etcd 3\.6 cannot take over data of version 3\.7/);
  },

  async "the way back after a downgrade"(plane) {
    const waitUntilReady = "until skeinctl migrate plan --back-to 3.6; do sleep 1; done";
    await plane.run(plane.first, `skeinctl downgrade enable 3.6\n${waitUntilReady}`);
    await plane.follow(plane.first, "go-back-to-etcd/1");
    await plane.roll("go-back-to-etcd/2", "etcd 3.6");
  },
};

/** A cluster that etcd 3.5 has created. */
export const FROM_OLD_ETCD: Steps = {
  async "init on etcd"(plane) {
    await plane.first.run("ctr -n k8s.io images import /share/old-etcd.tar");
    await plane.init({ etcd: { local: { imageTag: OLD_ETCD_TAG } } });
    await plane.check(plane.first, "etcd 3.5");
    assert.ok(plane.containerOf(plane.first).command.includes(OLD_FLAG));
  },

  async "an image that cannot be pulled stops the migration"(plane) {
    await plane.follow(plane.first, "migrate-a-cluster/2", { "skein-0.1.0": "misspelt" });
    const output = await refused(plane, plane.guide.commands("migrate-a-cluster/3"));
    assert.match(output, /ERROR ImagePull/);
  },

  async "kubeadm puts etcd back if Skein does not start"(plane) {
    await plane.follow(plane.first, "migrate-a-cluster/2");
    await plane.follow(plane.first, "kubernetes/3", { "3.6": "wrong" });
    await plane.first.write("/root/upgrade.yaml", JSON.stringify(IMPATIENT_UPGRADE));
    const output = await refused(plane, "kubeadm upgrade node --config upgrade.yaml");
    assert.match(output, /Etcd was rolled back and is now available/);
    await restartApiServer(plane);
    await plane.check(plane.first, "etcd 3.5");
    await plane.run(plane.first, "configure_etcd 'extraEnvs: null'");
  },

  async "a migration"(plane) {
    const plan = await plane.follow(plane.first, "migrate-a-cluster/1");
    assert.ok(plan.includes(`read as ${NEW_FLAG}`), "the plan has read the manifest's flags");
    await plane.follow(plane.first, "migrate-a-cluster/2");
    await plane.roll("migrate-a-cluster/3", "Skein");
    assert.equal((await plane.inspect(plane.first)).format, "3.5");
  },

  async "the way back"(plane) {
    const ownEtcd = { "3.6": "3.5", "imageTag: null": `imageTag: ${OLD_ETCD_TAG}` };
    await plane.follow(plane.first, "go-back-to-etcd/1", ownEtcd);
    await plane.roll("go-back-to-etcd/2", "etcd 3.5");
  },

  async "the saved manifest returns to Skein"(plane) {
    await plane.follow(plane.first, "go-back-to-etcd/3");
    await plane.check(plane.first, "Skein");
  },

  async "Skein runs with the flags of etcd 3.5"(plane) {
    // This is the manifest that kubeadm wrote for etcd 3.5, with only another image.
    const image = FIRST_IMAGE.replace("3.7.5", OLD_ETCD_TAG);
    await plane.run(
      plane.first,
      `ctr -n k8s.io images tag ${FIRST_IMAGE} ${image}
      sed -i 's|^  local:|&\\n    imageRepository: ${image.split("/etcd:")[0]}|' node.yaml
      kubeadm init phase etcd local --config node.yaml`,
    );
    assert.equal(plane.containerOf(plane.first).image, image);
    assert.ok(plane.containerOf(plane.first).command.includes(OLD_FLAG));
    await plane.check(plane.first, "Skein");
  },

  async "the data format follows kubeadm's etcd to 3.6"(plane) {
    await plane.follow(plane.first, "migrate-a-cluster/2");
    await plane.follow(plane.first, "kubernetes/3");
    await plane.roll("kubernetes/2", "Skein");
    await plane.run(plane.first, "while skeinctl migrate plan --back-to 3.5; do sleep 1; done");
    assert.equal((await plane.inspect(plane.first)).format, "3.6");
    await plane.follow(plane.first, "go-back-to-etcd/1");
    await plane.roll("go-back-to-etcd/2", "etcd 3.6");
    assert.equal(plane.containerOf(plane.first).image, KUBEADM_ETCD_IMAGE);
  },
};
