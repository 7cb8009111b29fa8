/** Follows docs/guides/etcd-does-not-start.md on one node with real etcd, after two power cuts. */
import assert from "node:assert/strict";
import { copyFileSync, cpSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { BLOCK_BYTES, DATABASE } from "../../compat/recover/files.ts";
import { readBuckets } from "../../compat/recover/formats.ts";
import { ROOT } from "../../integration/program.ts";
import type { Box } from "../machines/box.ts";
import { cached, execute } from "../machines/cache.ts";
import { Guide } from "../machines/guide.ts";
import { KubeadmCluster, PAUSE_IMAGE } from "../machines/kubeadm-cluster.ts";
import type { Lan } from "../machines/lan.ts";
import type { Share } from "../machines/run-on-lan.ts";
import { sourcesDigest } from "../machines/skein-image.ts";

const DATA_DIR = "/var/lib/etcd";
const DEPLOYMENT_KEY = "/registry/deployments/default/web";
const RUNS_CONTROLLERS = "pgrep -x kube-controller";
/** The blocks of the guide that a reader sees. The suite `docs` runs the hidden ones. */
const STEPS = {
  stop: "1-stop-the-restarts-and-copy-the-directory/1",
  copy: "1-stop-the-restarts-and-copy-the-directory/2",
  recover: "2-get-the-data-out/1",
  start: "5-start-without-the-controller-manager/1",
  startControllers: "6-start-the-controllers/1",
} as const;
/** Stands for the reader, who pastes the commands at the end of the report. */
const RESTORE = "sed -n '/snapshot restore/,/^$/p' report.txt | sh -e";

/** A node has no systemd. node-setup.sh starts the kubelet, unless this function has stopped it. */
export const SYSTEMCTL = `systemctl() {
  case "$*" in
    "stop kubelet") touch /run/kubelet.stopped; pid=$(cat /run/kubelet.pid); kill $pid
      tail --pid=$pid -f /dev/null ;;
    "start kubelet") rm /run/kubelet.stopped ;;
    *) return 1 ;;
  esac
}`;

/** A Deployment that never changes, and an object that it owns. Others lie between them. */
const CREATE_OBJECTS = `
  kubectl create deployment web --image=web --replicas=0
  uid=$(kubectl get deployment web -o jsonpath={.metadata.uid})
  kubectl rollout status deployment/web
  for n in 1 2 3 4; do kubectl create configmap long-$n --from-literal=numbers="$(seq 2000)"; done
  kubectl create configmap owned --dry-run=client -o json |
    jq --arg uid $uid '.metadata.ownerReferences =
      [{apiVersion: "apps/v1", kind: "Deployment", name: "web", uid: $uid}]' |
    kubectl create -f -`;

/** The version that belongs to our Kubernetes. conda-forge and Debian do not have this program. */
const CRICTL = "sigs.k8s.io/cri-tools/cmd/crictl@v1.34.0";

/** The part of the share that the scenarios need, besides that of a cluster. */
export async function rescueFiles(): Promise<Share> {
  const skeinutl = await cached("skeinutl", sourcesDigest(), (target, scratch) => {
    execute(["npm", "run", "install-tools", "--", scratch], { cwd: ROOT });
    copyFileSync(path.join(scratch, "skeinctl"), target);
  });
  const crictl = await cached("crictl", CRICTL, (target) => {
    const env = { ...process.env, GOBIN: path.dirname(target) };
    execute(["go", "install", "-trimpath", "-ldflags=-w", CRICTL], { env });
  });
  return { skeinutl, crictl };
}

/** One node whose etcd is damaged and rescued, and the operator's terminal on it. */
class Rescue {
  readonly #guide = new Guide("docs/guides/etcd-does-not-start.md");
  readonly #cluster: KubeadmCluster;
  readonly #node: Box;
  /** Has the files of the other machine. */
  readonly #elsewhere: string;
  #folder = "";

  constructor(lan: Lan, cluster: KubeadmCluster) {
    this.#cluster = cluster;
    this.#node = cluster.first;
    this.#elsewhere = path.join(lan.folder, "elsewhere");
  }

  /** The WAL has the whole history. The operator has the single executable. */
  async consistent(): Promise<void> {
    await this.#cutPower("first", (file) => [readBuckets(file).get("key")!.pages[0]!]);
    await this.#follow(STEPS.stop, STEPS.copy);
    await this.#node.run("install /share/skeinutl /usr/local/bin/");
    assert.match(await this.#follow(STEPS.recover), /^Verdict: +consistent/m);
    await this.#type(RESTORE);
    await this.#startWithoutControllers();
    await this.#follow(STEPS.startControllers);
    await this.#untilControllersWork("first");
    await this.#node.run("kubectl get deployment/web configmap/owned");
  }

  /** The WAL begins at the first rescue. The operator has only a clone on another machine. */
  async partial(): Promise<void> {
    await this.#node.run("rm /usr/local/bin/skeinutl");
    await this.#cutPower("second", (file) => blocksWith(file, DEPLOYMENT_KEY));
    await this.#follow(STEPS.stop, STEPS.copy);
    const report = this.#recoverElsewhere();
    assert.match(report, /^Verdict: +partial/m);
    assert.match(report, /Deployment.*\bweb\b|deployments.*\bweb\b/, "the loss is named");
    await this.#type(`mv "$dir/member" damaged && cp -r restored "$dir/member"`);
    await this.#startWithoutControllers();
    const { output } = await this.#node.outcomeOf("kubectl get deployment web");
    assert.match(output, /NotFound/);
    // The operator can still save what has lost its owner, and here does not.
    await this.#node.run("kubectl get configmap owned");
    await this.#follow(STEPS.startControllers);
    await this.#untilControllersWork("second");
    await this.#node.until("kubectl wait --for=delete configmap/owned");
  }

  /** Zeroes some blocks of the database while the node is off, and waits for a crash loop. */
  async #cutPower(folder: string, choose: (database: Buffer) => number[]): Promise<void> {
    await this.#node.powerOff();
    const file = path.join(this.#node.root, DATA_DIR, DATABASE);
    const bytes = readFileSync(file);
    for (const block of choose(bytes))
      bytes.fill(0, block * BLOCK_BYTES, (block + 1) * BLOCK_BYTES);
    writeFileSync(file, bytes);
    await this.#cluster.powerOn(this.#node);
    const logs = "/var/log/pods/kube-system_etcd-*/etcd/*.log";
    const crashes = `grep -lE 'panic|"level":"fatal"' ${logs} | wc -l`;
    await this.#node.until(`test $(${crashes}) -ge 2`);
    // Without an API server, a kubelet does not stop this program when its manifest is gone.
    await this.#node.until(RUNS_CONTROLLERS);
    this.#folder = folder;
    await this.#node.run(`mkdir ${folder}`);
  }

  /** Steps 2 to 4 in this clone. It leaves the new `member` on the node, named `restored`. */
  #recoverElsewhere(): string {
    const onNode = path.join(this.#node.root, "root", this.#folder);
    const dir = path.join(this.#elsewhere, "etcd-copy");
    mkdirSync(this.#elsewhere);
    cpSync(path.join(onNode, "etcd-copy"), dir, { recursive: true });
    // These two files must not stay in the clone.
    const inClone = (script: string): string => {
      const moved = script.replaceAll(/recovered\.db|report\.txt/g, `${this.#elsewhere}/$&`);
      return execute(["bash", "-ec", `dir=${dir}\n${moved}`], { cwd: ROOT });
    };
    const recover = (flags: string): string => {
      const tool = { "skeinutl recover": `bin/skeinutl recover${flags}` };
      return inClone(this.#guide.commands(STEPS.recover, tool));
    };
    assert.doesNotMatch(recover(""), /snapshot restore/, "a partial result is not written unasked");
    const report = recover(" --allow-partial");
    console.log(report);
    inClone(RESTORE);
    execute(["cp", "-r", path.join(dir, "member"), path.join(onNode, "restored")]);
    execute(["chown", "-R", `--reference=${onNode}`, path.join(onNode, "restored")]);
    return report;
  }

  async #startWithoutControllers(): Promise<void> {
    const before = await this.#node.outcomeOf(RUNS_CONTROLLERS);
    assert.equal(before.code, 1, "the controller manager is stopped before etcd starts");
    assert.match(await this.#follow(STEPS.start), RegExp(`^${this.#node.name} +\\w*Ready`, "m"));
    const { code } = await this.#node.outcomeOf(RUNS_CONTROLLERS);
    assert.equal(code, 1, "the controller manager stays stopped");
  }

  /** A new pod runs only if the controllers, the scheduler and the kubelet all work. */
  async #untilControllersWork(name: string): Promise<void> {
    await this.#node.until(`kubectl create deployment ${name} --image=${PAUSE_IMAGE}`);
    await this.#node.until(`kubectl rollout status deployment/${name}`);
  }

  #follow(...blocks: string[]): Promise<string> {
    return this.#type(blocks.map((block) => this.#guide.commands(block)).join("\n"));
  }

  /** Runs commands in the operator's folder. Each call has a new shell, so it sets `dir` again. */
  #type(script: string): Promise<string> {
    return this.#node.run(`${SYSTEMCTL}\ncd ${this.#folder}\ndir=${DATA_DIR}\n${script}`);
  }
}

/** The numbers of the blocks in which `text` begins. */
function blocksWith(file: Buffer, text: string): number[] {
  const blocks: number[] = [];
  for (let at = file.indexOf(text); at >= 0; at = file.indexOf(text, at + 1)) {
    blocks.push(Math.floor(at / BLOCK_BYTES));
  }
  return blocks;
}

/** The names of the scenarios. The second one needs the first. */
export const RESCUES = {
  consistent: "etcd does not start: a consistent result",
  partial: "etcd does not start: a partial result",
} as const;

/** Creates a cluster on etcd, and runs the selected scenarios on it. */
export async function runRescues(lan: Lan): Promise<void> {
  const cluster = await KubeadmCluster.startNodes(lan, 1, "cut");
  await cluster.init();
  await cluster.first.run(`install /share/crictl /usr/local/bin/\n${CREATE_OBJECTS}`);
  const rescue = new Rescue(lan, cluster);
  if (!lan.selects(RESCUES.consistent)) await rescue.consistent();
  else if (!(await lan.scenario(RESCUES.consistent, () => rescue.consistent()))) return;
  await lan.scenario(RESCUES.partial, () => rescue.partial());
}
