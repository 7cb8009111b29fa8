/** A control plane of three nodes that is created on Skein, goes back to etcd, and migrates. */
import assert from "node:assert/strict";
import { KUBEADM_ETCD_IMAGE } from "../machines/kubeadm-cluster.ts";
import { FIRST_IMAGE, NEXT_IMAGE, type Steps } from "./control-plane.ts";
import { SYSTEMCTL } from "./rescue.ts";

export const THREE_NODES: Steps = {
  async init(plane) {
    await plane.init(await plane.configurationOfGuide());
    await plane.check(plane.first, "Skein");
    assert.equal((await plane.inspect(plane.first)).format, "3.6");
  },

  async join(plane) {
    for (const node of plane.cluster.nodes.slice(1)) {
      await plane.join(node);
      await plane.check(node, "Skein");
      assert.equal(plane.containerOf(node).image, FIRST_IMAGE);
    }
  },

  async "a backup job runs etcdctl and etcdutl in the pod"(plane) {
    const pod = { "etcd-cp1": `etcd-${plane.first.name}` };
    const output = await plane.follow(plane.first, "backup-jobs/1", pod);
    assert.match(output, /^[0-9a-f]+, [1-9]\d+, [1-9]\d+, /m, "hash, revision and number of keys");
  },

  async "an upgrade to the same Kubernetes, with another image of Skein"(plane) {
    await plane.follow(plane.first, "skein/1");
    for (const node of plane.members) {
      if (node === plane.first) await plane.upgradeApply();
      else await plane.follow(node, "kubernetes/2");
      assert.equal(plane.containerOf(node).image, NEXT_IMAGE);
      await plane.check(node, "Skein");
    }
  },

  async "the way back to etcd"(plane) {
    await plane.follow(plane.first, "go-back-to-etcd/1");
    await plane.roll("go-back-to-etcd/2", "etcd 3.6");
    for (const node of plane.members) {
      assert.equal(plane.containerOf(node).image, KUBEADM_ETCD_IMAGE);
    }
  },

  async "a migration from etcd 3.6"(plane) {
    // A cluster that etcd has created would not have the variable.
    await plane.run(plane.first, "configure_etcd 'extraEnvs: null'");
    for (const node of plane.members) await plane.follow(node, "migrate-a-cluster/1");
    await plane.follow(plane.first, "migrate-a-cluster/2");
    await plane.roll("migrate-a-cluster/3", "Skein");
    assert.equal((await plane.inspect(plane.first)).format, "3.6");
  },

  async "reset removes a member"(plane) {
    const node = plane.cluster.nodes.at(-1)!;
    // kubeadm does this through systemd. Otherwise, the kubelet can restart the pod on the emptied
    // directory, where its flags create a new cluster.
    await node.run(`${SYSTEMCTL}\nsystemctl stop kubelet`);
    await plane.follow(node, "add-or-remove-a-node/2");
    plane.members.delete(node);
    assert.equal(await node.run("ls -A /var/lib/etcd"), "");
    for (const other of plane.members) await plane.check(other, "Skein");
  },
};
