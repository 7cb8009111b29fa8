/** `helm upgrade` on a real control plane. There is no kubelet, so the scenario sets readiness. */
import assert from "node:assert/strict";
import { CHART } from "../../deploy/releases.ts";
import type { Harness } from "./harness.ts";
import { COMPONENT_FLAGS, commandOf, KUBECONFIG, startApiServer } from "./kubernetes.ts";

const REFUSAL = /this upgrade would restart/;
const NEW_IMAGE = "image.tag=new";
/** The hooks are jobs, which cannot run here. */
const HELM_FLAGS = [KUBECONFIG, "--no-hooks"];

/** The installed values, the ordinals that are down, the change, and whether it is refused. */
const CASES: readonly (readonly [string, readonly number[], string, boolean])[] = [
  ["replicas=1", [], NEW_IMAGE, false],
  ["replicas=1", [0], NEW_IMAGE, false],
  ["replicas=2", [], NEW_IMAGE, false],
  ["replicas=2", [0], NEW_IMAGE, false],
  ["replicas=3", [], NEW_IMAGE, false],
  ["replicas=3", [1], NEW_IMAGE, true],
  ["replicas=3", [2], NEW_IMAGE, false],
  ["replicas=3", [0, 1], NEW_IMAGE, false],
  ["replicas=3", [0], "podLabels.team=a", true],
  ["replicas=3", [0], "serviceAccount.annotations.role=a", true],
  ["replicas=3", [0], "paused={skein-0},rejoin={skein-0},readReplicas=1", false],
  ["replicas=3", [0], `${NEW_IMAGE},replicas=4`, true],
  // The new members vote before the rollout reaches an old one.
  ["replicas=3", [0], `${NEW_IMAGE},replicas=5`, false],
  ["replicas=4", [2], NEW_IMAGE, true],
  ["replicas=5", [0], NEW_IMAGE, false],
  ["replicas=5", [0, 4], NEW_IMAGE, false],
  ["replicas=5", [2, 3], NEW_IMAGE, true],
  ["replicas=5", [0, 1, 2], NEW_IMAGE, false],
  ["replicas=5", [0, 3, 4], `${NEW_IMAGE},replicas=3`, true],
  ["replicas=5,shards=8", [0], NEW_IMAGE, true],
];

interface Pod {
  readonly metadata: { name: string; uid: string };
  readonly spec: { containers: [{ image: string }] };
}

/** A release named skein, in a namespace of its own. */
class Release {
  readonly #harness: Harness;
  readonly #namespace: string;
  #replicas = 0;

  constructor(harness: Harness, namespace: string) {
    this.#harness = harness;
    this.#namespace = namespace;
  }

  async install(values: string): Promise<void> {
    this.#replicas = Number(/replicas=(\d+)/.exec(values)![1]);
    await this.#helm("install", "--create-namespace", `--set=tls.enabled=false,${values}`);
    await this.podsWhen("all pods", () => true);
  }

  upgrade(values: string, ...flags: string[]): Promise<string> {
    return this.#helm("upgrade", "--reuse-values", `--set=${values}`, ...flags);
  }

  /** Returns the message of the refusal, or null if the upgrade has succeeded. */
  async tryUpgrade(values: string, ...flags: string[]): Promise<string | null> {
    try {
      await this.upgrade(values, ...flags);
      return null;
    } catch (error) {
      assert.match(String(error), REFUSAL);
      return String(error);
    }
  }

  kubectl(...args: string[]): Promise<string> {
    return this.#harness.run("kubectl", KUBECONFIG, `--namespace=${this.#namespace}`, ...args);
  }

  podsWhen(what: string, isDone: (pods: Pod[]) => boolean): Promise<Pod[]> {
    return this.#harness.until(what, async () => {
      const { items } = JSON.parse(await this.kubectl("get", "pods", "-ojson")) as { items: Pod[] };
      return items.length === this.#replicas && isDone(items) && items;
    });
  }

  /** The transition is dated back, so that `minReadySeconds` has passed. */
  async setReady(ordinal: number, isReady: boolean): Promise<void> {
    const condition = {
      type: "Ready",
      status: isReady ? "True" : "False",
      lastTransitionTime: "2020-01-01T00:00:00Z",
    };
    const patch = JSON.stringify({ status: { phase: "Running", conditions: [condition] } });
    await this.kubectl("patch", "pod", `skein-${ordinal}`, "--subresource=status", "-p", patch);
  }

  async setDown(down: readonly number[]): Promise<void> {
    for (let at = 0; at < this.#replicas; at++) await this.setReady(at, !down.includes(at));
  }

  /** The pods' ids, after the controller has acted on the newest template. */
  async settledIds(): Promise<string[]> {
    const fields = "-ojsonpath={.metadata.generation} {.status.observedGeneration}";
    await this.#harness.until("the controller", async () =>
      /^(\d+) \1$/.test(await this.kubectl("get", "statefulset", "skein", fields)),
    );
    return (await this.podsWhen("all pods", () => true)).map(({ metadata }) => metadata.uid);
  }

  async untilImage(ordinal: number, tag: string): Promise<void> {
    await this.podsWhen(`the image ${tag} in skein-${ordinal}`, (pods) =>
      pods[ordinal]!.spec.containers[0].image.endsWith(`:${tag}`),
    );
  }

  #helm(command: string, ...flags: string[]): Promise<string> {
    const namespace = `--namespace=${this.#namespace}`;
    return this.#harness.run("helm", command, "skein", CHART, namespace, ...HELM_FLAGS, ...flags);
  }
}

/** An upgrade of the chart deletes no healthy pod that the quorum needs. */
export async function rollout(harness: Harness): Promise<void> {
  await startApiServer(harness);
  harness.start("kube-controller-manager", [
    ...commandOf(harness, "kube-controller-manager"),
    ...COMPONENT_FLAGS,
    "--controllers=statefulset",
  ]);
  await repairFirstPod(harness);

  const releases = new Map<string, Release>();
  for (const [values, down, change, isRefused] of CASES) {
    if (!releases.has(values)) {
      releases.set(values, new Release(harness, `case-${releases.size}`));
      await releases.get(values)!.install(values);
    }
    const release = releases.get(values)!;
    await release.setDown(down);
    const refusal = await release.tryUpgrade(change, "--dry-run=server");
    assert.equal(refusal !== null, isRefused, `${values}, down: ${down.join()}, ${change}`);
  }
}

/** The last template has broken only skein-0, as too little memory can. */
async function repairFirstPod(harness: Harness): Promise<void> {
  const release = new Release(harness, "repair");
  await release.install("replicas=3");
  await release.setDown([]);
  await release.upgrade("image.tag=bad");
  for (const ordinal of [2, 1, 0]) {
    await release.untilImage(ordinal, "bad");
    await release.setReady(ordinal, ordinal !== 0);
  }
  const healthyIds = async (): Promise<string[]> => (await release.settledIds()).slice(1);
  const before = await healthyIds();
  const refusal = await release.tryUpgrade(NEW_IMAGE);
  assert.deepEqual(await healthyIds(), before, "a healthy pod was deleted");

  const [hold, replace, resume] = refusal!.match(/(?<=^ +)kubectl .*/gm)!;
  const follow = (command: string) =>
    harness.run("sh", "-c", command.replaceAll("kubectl", `kubectl ${KUBECONFIG}`));
  await follow(hold);
  await release.upgrade(NEW_IMAGE);
  await follow(replace!);
  await release.untilImage(0, "new");
  assert.deepEqual(await healthyIds(), before, "the repair deleted a healthy pod");
  await release.setReady(0, true);
  await follow(resume!);

  await release.untilImage(2, "new");
  await release.setReady(2, true);
  await release.untilImage(1, "new");
  const second = await release.tryUpgrade("image.tag=newer");
  assert.notEqual(second, null, "skein-1 is still restarting");
  await release.setReady(1, true);
  await release.upgrade("image.tag=newer");
  await release.untilImage(2, "newer");
}
