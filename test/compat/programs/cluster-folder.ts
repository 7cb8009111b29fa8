/** An API server on a cluster from `skeinutl init`, with a certificate from `skeinctl grant`. */
import assert from "node:assert/strict";
import path from "node:path";
import { ROOT } from "../../integration/program.ts";
import { freePorts } from "../../integration/server-process.ts";
import type { Harness } from "./harness.ts";
import { KUBECONFIG, launchApiServer, runKubeadm } from "./kubernetes.ts";

/** The API server and the members accept each other's certificates, with authentication on. */
export async function clusterFolder(harness: Harness): Promise<void> {
  const command = (line: string): string[] => {
    const [program, ...args] = line.split(" ");
    return [process.execPath, path.join(ROOT, "bin", program!), ...args];
  };
  const run = (line: string) => harness.run(process.execPath, ...command(line).slice(1));
  const skeinctl = (line: string) => run(`skeinctl --folder=prod/admin ${line}`);
  const kubectl = (line: string) => harness.run("kubectl", KUBECONFIG, ...line.split(" "));

  const [apiPort, ...ports] = await freePorts(7);
  // Go verifies addresses and names differently, so the members have both.
  const hosts = { a: "127.0.0.1", b: "localhost", c: "127.0.0.1" };
  const members = Object.entries(hosts).map(
    ([name, host], at) => `${name}=${host}:${ports[2 * at]}:${ports[2 * at + 1]}`,
  );
  await run(`skeinutl init prod ${members.join(" ")}`);
  for (const name of Object.keys(hosts)) {
    harness.start(name, command(`skein --config-file prod/${name}/skein.yml`));
  }
  await harness.until("authentication", () => skeinctl("auth enable"));
  await harness.until("the API server's folder", () => skeinctl("grant kubernetes --root"));

  await runKubeadm(harness, apiPort!);
  await launchApiServer(harness, harness.read("prod/kubernetes/endpoints").trim().split("\n"), [
    "--etcd-cafile=prod/kubernetes/ca.crt",
    "--etcd-certfile=prod/kubernetes/client.crt",
    "--etcd-keyfile=prod/kubernetes/client.key",
  ]);
  await kubectl("create configmap first");
  harness.start("watch", ["kubectl", KUBECONFIG, "get", "configmaps", "--watch", "-o", "name"]);
  const untilWatched = (name: string) =>
    harness.until(`${name} in the watch`, () => harness.read("watch.log").includes(`/${name}\n`));
  await untilWatched("first");
  await kubectl("create configmap second --from-literal=color=blue");
  await untilWatched("second");
  assert.match(await skeinctl("get /registry/configmaps/default/second"), /blue/u);
  // The API server would hide a member whose certificate it refuses by using the others.
  assert.deepEqual(harness.read("kube-apiserver.log").match(/.*(?:x509|tls): .*/gu), null);
}
