/** One namespace of the cluster, as an operator with a terminal in a clone uses it. */
import assert from "node:assert/strict";
import type { ClientOptions } from "../../../src/client/index.ts";
import type { Box, Outcome } from "../machines/box.ts";
import type { Guide } from "../machines/guide.ts";
import type { KubeadmCluster } from "../machines/kubeadm-cluster.ts";
import type { Lan } from "../machines/lan.ts";

/** Where the files of Skein's image are mounted on the first node, for skeinctl and skeinutl. */
export const IMAGE_MOUNT = "/mnt/skein";
/** Installs the chart as the release `skein`. More flags may follow. */
export const INSTALL =
  "helm install skein deploy/helm/skein --set image.repository=registry.example.com/skein";
/** Upgrades that release. More flags follow. */
export const UPGRADE = "helm upgrade skein deploy/helm/skein --reuse-values";
/** Ends a wait that hangs. A starved kubelet needs a minute for a pod. */
const WAIT_MS = 240_000;

/** What all scenarios share. */
export interface Context {
  readonly lan: Lan;
  readonly cluster: KubeadmCluster;
  readonly guide: Guide;
}

/** Scripts run on the first node, in a folder of their own, with this namespace as the default. */
export class Namespace {
  readonly name: string;
  readonly #box: Box;
  /** Begins every script. */
  readonly prelude: string;

  private constructor(box: Box, name: string) {
    this.name = name;
    this.#box = box;
    const searchPath = `$PATH:${IMAGE_MOUNT}/usr/local/bin`;
    this.prelude = `cd /root/${name}; export KUBECONFIG=$PWD/kubeconfig PATH=${searchPath}\n`;
  }

  /** Creates the namespace. Unless it `allowsRoot`, it admits only restricted pods. */
  static async create({ first }: KubeadmCluster, name: string, allowsRoot = false) {
    const namespace = new Namespace(first, name);
    const level = allowsRoot ? "baseline" : "restricted";
    await first.run(
      `mkdir ${name}; cp .kube/config ${name}/kubeconfig; ln -s /share/deploy ${name}`,
    );
    await namespace.run(`
      kubectl create namespace ${name}
      kubectl label namespace ${name} pod-security.kubernetes.io/enforce=${level}
      kubectl config set-context --current --namespace=${name}`);
    return namespace;
  }

  /** As `Box.run`. It also fails if the script ends with a chain of `&&` that has stopped. */
  run(script: string, input = ""): Promise<string> {
    return this.#box.run(this.prelude + script, { input });
  }

  /** As `Box.outcomeOf`. */
  outcomeOf(script: string): Promise<Outcome> {
    return this.#box.outcomeOf(this.prelude + script);
  }

  /** As `Box.until`. */
  until(script: string): Promise<string> {
    return this.#box.until(this.prelude + script, WAIT_MS);
  }

  /** Asserts that a script fails, and that its output matches. */
  async fails(script: string, pattern: RegExp): Promise<void> {
    const { code, output } = await this.outcomeOf(script);
    assert.notEqual(code, 0, `${script}\n${output}`);
    assert.match(output, pattern);
  }

  /** Waits until the log of a pod contains `text`, and returns the log. */
  logged(pod: string, text: string): Promise<string> {
    return this.until(`log=$(kubectl logs ${pod}); echo "$log"; grep -qFe '${text}' <<< "$log"`);
  }

  /** Waits until a StatefulSet has `count` pods, which are all ready, current and not ending. */
  async ready(count: number, name = "skein"): Promise<void> {
    const pods = Array.from({ length: count }, (_, at) => `${name}-${at}`);
    const isReady = `.metadata.deletionTimestamp == null and .status.containerStatuses[0].ready`;
    await this.until(`
      kubectl get statefulset ${name} -o json | jq -e '.status |
        .replicas == ${count} and .readyReplicas == ${count} and .updatedReplicas == ${count}'
      kubectl get pod ${pods.join(" ")} -o json | jq -e '(.items // [.]) | all(${isReady})'`);
  }

  /** A field of an object, such as `.spec.nodeName` of `pod/skein-0`. */
  field(object: string, jsonPath: string): Promise<string> {
    return this.run(`kubectl get ${object} -o jsonpath='{${jsonPath}}'`);
  }

  /** How the suite's process reaches a Service without TLS. */
  async connection(service: string): Promise<ClientOptions> {
    const address = await this.field(`service/${service}`, ".spec.clusterIP");
    return { endpoints: `http://${address}:2379` };
  }

  /** How it reaches a Service with the certificate of a Secret. */
  async tlsConnection(secret = "skein-client-tls", service = "skein"): Promise<ClientOptions> {
    const address = await this.field(`service/${service}`, ".spec.clusterIP");
    const data = JSON.parse(await this.field(`secret/${secret}`, ".data")) as Record<
      string,
      string
    >;
    const tls = {
      ca: atob(data["ca.crt"]!),
      cert: atob(data["tls.crt"]!),
      key: atob(data["tls.key"]!),
      serverName: `${service}.${this.name}.svc`,
    };
    return { endpoints: `https://${address}:2379`, tls };
  }

  /** Deletes these pods with their claims. The StatefulSet creates both again. */
  async loseVolumes(...pods: string[]): Promise<void> {
    await this.run(`
      kubectl delete pvc ${pods.map((pod) => `data-${pod}`).join(" ")} --wait=false
      kubectl delete pod ${pods.join(" ")}`);
  }

  /** Runs `body`. If that fails, prints the state and the logs of the pods first. */
  async explained(body: () => Promise<void>): Promise<void> {
    try {
      await body();
    } catch (error) {
      const { output } = await this.outcomeOf(`
        kubectl get pods,pvc -o wide
        kubectl get events --field-selector type=Warning | tail -n 15
        for pod in $(kubectl get pods -o name); do
          echo "--- $pod"; kubectl logs $pod --request-timeout=10s --tail=15 | cut -c 1-500
        done`);
      console.log(`in the namespace ${this.name}:\n${output}`);
      throw error;
    }
  }
}

/** Runs a scenario in a new namespace, and deletes that afterwards. */
export async function inNamespace(
  { lan, cluster }: Context,
  { title, name, allowsRoot = false }: { title: string; name: string; allowsRoot?: boolean },
  body: (namespace: Namespace) => Promise<void>,
): Promise<void> {
  await lan.scenario(title, async () => {
    const namespace = await Namespace.create(cluster, name, allowsRoot);
    try {
      await namespace.explained(() => body(namespace));
    } finally {
      await namespace.run(`kubectl delete namespace ${name} --wait=false`);
    }
  });
}

/** The command that a message of the entry script tells the operator to run. */
export function printedCommand(output: string): string {
  const command = /run:\n((?: {2}.*\n)+)/.exec(`${output}\n`)?.[1];
  assert.ok(command !== undefined, `no command is printed in: ${output}`);
  return command;
}
