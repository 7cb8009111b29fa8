import { execFile } from "node:child_process";
import path from "node:path";
import { cleanEnv, ROOT } from "../../integration/program.ts";
import type { Harness } from "../programs/harness.ts";
import { commandOf, KUBECONFIG, startApiServer } from "../programs/kubernetes.ts";
import { CLUSTER_OBJECTS, COMMON_OBJECTS, ENCRYPTION, manifest, SHOP_OBJECTS } from "./shop.ts";

const SKEINCTL = path.join(ROOT, "src/cli/ctl/main.ts");
/** More than one transaction can write. */
const DEPENDENTS = 130;

/** kubeadm's control plane on three etcd members, with a backup and the objects of `shop.ts`. */
export class ControlPlane {
  readonly harness: Harness;
  /** The connection flags, with a single endpoint, as on a node of kubeadm. */
  flags: string[] = [];

  constructor(harness: Harness) {
    this.harness = harness;
  }

  async start(): Promise<void> {
    const { harness } = this;
    harness.write("encryption.json", ENCRYPTION);
    const urls = await startApiServer(harness, ["--encryption-provider-config=encryption.json"]);
    const pki = path.join(harness.dir, "etc/kubernetes/pki/etcd");
    this.flags = [
      `--endpoints=${urls.at(-1)}`,
      `--cacert=${pki}/ca.crt`,
      `--cert=${pki}/healthcheck-client.crt`,
      `--key=${pki}/healthcheck-client.key`,
    ];
    const skein = [process.execPath, path.join(ROOT, "src/cli/server/main.ts")];
    harness.start("backup", [...skein, "backup", ...this.flags, "--to=backups"]);
    await harness.until("the backup", () =>
      harness.read("backup.log").includes("stored a snapshot"),
    );
    // The garbage collector learns at its start of the custom resources that exist then.
    await this.apply("default", CLUSTER_OBJECTS);
    harness.start("kube-controller-manager", [
      ...commandOf(harness, "kube-controller-manager"),
      "--secure-port=0",
      "--leader-elect=false",
      "--flex-volume-plugin-dir=plugins",
    ]);
    await this.apply("shop-2", COMMON_OBJECTS);
    await this.apply("shop", [...COMMON_OBJECTS, ...SHOP_OBJECTS]);
    const uid = await this.kubectl("-n shop get widget basket -o jsonpath={.metadata.uid}");
    const ownerReferences = [{ apiVersion: "example.com/v1", kind: "Widget", name: "basket", uid }];
    const dependents = Array.from({ length: DEPENDENTS }, (_, at) =>
      manifest("example.com/v1 Widget", `apple-${at}`, {}, { ownerReferences }),
    );
    await this.apply("shop", dependents);
    await this.untilShopRuns();
  }

  /** Waits for the five Pods of `shop`, and until the StatefulSet has its volume. */
  async untilShopRuns(): Promise<void> {
    await this.harness.until("the Pods and the volume", async () => {
      const pods = await this.kubectl("-n shop get pods -o name");
      const phase = await this.kubectl("get pv kept -o jsonpath={.status.phase}");
      return pods.split("\n").length === 5 && phase === "Bound";
    });
  }

  kubectl(line: string): Promise<string> {
    return this.harness.run("kubectl", KUBECONFIG, ...line.split(" "));
  }

  /** Repeats until the API server knows all kinds. */
  async apply(namespace: string, items: readonly object[]): Promise<void> {
    this.harness.write("objects.json", { apiVersion: "v1", kind: "List", items });
    const line = `-n ${namespace} apply --validate=false -f objects.json`;
    await this.harness.until("kubectl apply", () => this.kubectl(line));
  }

  /** Runs skeinctl as a process, and prints the command with its output. */
  skeinctl(line: string): Promise<{ code: unknown; text: string }> {
    const args = [SKEINCTL, ...this.flags, "--command-timeout=60s", ...line.split(" ")];
    const options = { cwd: this.harness.dir, env: cleanEnv(), maxBuffer: Infinity };
    return new Promise((resolve) => {
      execFile(process.execPath, args, options, (error, out, err) => {
        console.log(`$ skeinctl ${line}\n${out}${err}`.replaceAll(/^.*apple-\d\d.*\n/gm, ""));
        resolve({ code: error === null ? 0 : error.code, text: out + err });
      });
    });
  }
}
