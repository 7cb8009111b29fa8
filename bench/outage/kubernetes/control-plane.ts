/** An API server, a controller manager and a scheduler, with kubeadm's flags and time-outs. */
import type { Harness } from "../../../test/compat/programs/harness.ts";
import {
  commandOf,
  KUBECONFIG,
  launchApiServer,
  runKubeadm,
} from "../../../test/compat/programs/kubernetes.ts";
import type { TlsSettings } from "../../servers.ts";
import { type HostedMember, TLS_PORT } from "../cluster.ts";
import { connectionsTo } from "../network.ts";

const API_PORT = 6443;
/** The components that take part in leader elections, with their additional flags. */
const COMPONENTS = new Map([
  ["kube-controller-manager", ["--secure-port=0", "--flex-volume-plugin-dir=plugins"]],
  ["kube-scheduler", ["--secure-port=0"]],
]);
const ELECTED = /successfully acquired lease/iu;
/** A component exits after it has logged this. */
const DEPOSED = /failed to renew lease|leaderelection lost/iu;

/** One control plane, which is used for all faults of a cluster. */
export class RecoveringControlPlane {
  readonly #harness: Harness;
  readonly #members: readonly HostedMember[];
  /** For each running component, the name of its process in the harness. */
  readonly #running = new Map<string, string>();
  #starts = 0;

  constructor(harness: Harness, members: readonly HostedMember[]) {
    this.#harness = harness;
    this.#members = members;
  }

  /** Starts the API server with these URLs of etcd. `recover` starts the other components. */
  async start({ loadFlags }: TlsSettings, urls: readonly string[]): Promise<void> {
    await runKubeadm(this.#harness, API_PORT);
    await launchApiServer(this.#harness, urls, [
      `--etcd-cafile=${loadFlags["cacert"]}`,
      `--etcd-certfile=${loadFlags["cert"]}`,
      `--etcd-keyfile=${loadFlags["key"]}`,
    ]);
  }

  /** The components that have lost their leader election since `recover`. */
  deposed(): string[] {
    return [...this.#running.keys()].filter((name) => this.#hasLogged(name, DEPOSED));
  }

  /** Starts the missing components, and waits until they lead and all members are in use. */
  async recover(): Promise<void> {
    const harness = this.#harness;
    for (const member of this.#members) await member.untilReady();
    for (const name of this.deposed()) {
      await harness.kill(this.#running.get(name)!);
      this.#running.delete(name);
      // Otherwise the next process would wait until the lease has expired.
      await harness.run("kubectl", KUBECONFIG, "-n", "kube-system", "delete", "lease", name);
    }
    for (const [name, flags] of COMPONENTS) {
      if (this.#running.has(name)) continue;
      this.#starts += 1;
      this.#running.set(name, `${name}-${this.#starts}`);
      harness.start(this.#running.get(name)!, [...commandOf(harness, name), ...flags]);
    }
    for (const name of COMPONENTS.keys()) {
      await harness.until(`the election of ${name}`, () => this.#hasLogged(name, ELECTED));
    }
    // Each of the API server's clients dials a lost member again after a back-off.
    await harness.until("as many connections to each member", () => {
      const counts = this.#members.map(({ host }) => connectionsTo(host, TLS_PORT));
      return Math.min(...counts) === Math.max(...counts);
    });
  }

  #hasLogged(name: string, line: RegExp): boolean {
    return line.test(this.#harness.read(`${this.#running.get(name)}.log`));
  }
}
