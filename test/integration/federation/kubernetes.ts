/** A real kube-apiserver whose storage moves between the clusters of a federation. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import { Harness } from "../../compat/programs/harness.ts";
import { install, PACKAGES } from "../../compat/programs/install.ts";
import { commandOf, KUBECONFIG, runKubeadm } from "../../compat/programs/kubernetes.ts";
import { freePort } from "../server-process.ts";
import { Relay } from "./relay.ts";
import type { Site, Sites } from "./sites.ts";

const CONFIG_MAPS = "/api/v1/namespaces/default/configmaps";
const STORED = "/registry/configmaps/default/";

interface ConfigMap {
  readonly metadata: { readonly name: string; readonly resourceVersion: string };
}

/** The API server reaches the clusters through a load balancer, so the test decides which. */
export async function kubernetes(sites: Sites): Promise<string> {
  const harness = new Harness("skein", install(PACKAGES.kubernetes));
  const balancer = await Relay.start();
  try {
    balancer.route(sites.east.endpoints[0]!);
    const api = new ApiServer(harness);
    await api.start(balancer.endpoint);
    await switchOver(sites, api, balancer);
    await failOver(sites, api, balancer);
  } catch (error) {
    console.log(`The API server's log is in ${harness.dir}`);
    throw error;
  } finally {
    await harness.stop();
    balancer.close();
  }
  rmSync(harness.dir, { recursive: true, force: true });
  return "the cache equals the store after each move";
}

/** There and back. A watch of the API server would end if its cache had to list again. */
async function switchOver({ east, west }: Sites, api: ApiServer, balancer: Relay): Promise<void> {
  await api.create("kept", "changed");
  const events = await api.watch();
  const expected = ["kept", "changed"];
  for (const site of [west, east]) {
    await site.switchOver();
    await api.create(`forwarded-to-${site.name}`);
    balancer.route(site.endpoints[0]!);
    await api.create(`at-${site.name}`);
    expected.push(`forwarded-to-${site.name}`, `at-${site.name}`);
    assert.deepEqual(await api.cacheEquals(site), expected.toSorted());
  }
  assert.deepEqual((await events(expected.length)).toSorted(), expected.toSorted());
}

/** The cache has seen a creation, a change and a deletion that the standby never gets. */
async function failOver({ east, west }: Sites, api: ApiServer, balancer: Relay): Promise<void> {
  const before = await api.cacheEquals(west);
  east.link(false);
  await api.create("lost");
  await api.kubectl("label configmap changed lost=yes");
  await api.kubectl("delete configmap kept");
  assert.notDeepEqual(await api.cacheEquals(east), before);
  await east.kill();
  balancer.route(west.endpoints[0]!);
  await west.serves("PRIMARY", 4);
  assert.deepEqual(await api.cacheEquals(west), before);
  await api.create("after");
  assert.deepEqual(await api.cacheEquals(west), [...before, "after"].toSorted());
  east.link(true);
  east.restart();
  await east.serves("STANDBY", 4);
  await api.ready();
}

class ApiServer {
  readonly #harness: Harness;

  constructor(harness: Harness) {
    this.#harness = harness;
  }

  async start(endpoint: string): Promise<void> {
    await runKubeadm(this.#harness, await freePort());
    const command = commandOf(this.#harness, "kube-apiserver");
    this.#harness.start("kube-apiserver", [
      ...command.filter((flag) => !flag.startsWith("--etcd-")),
      ...["--bind-address=127.0.0.1", `--etcd-servers=http://${endpoint}`],
    ]);
    await this.ready();
  }

  async ready(): Promise<void> {
    await this.#harness.until("the API server", () => this.kubectl("get --raw /readyz"));
  }

  kubectl(line: string): Promise<string> {
    return this.#harness.run("kubectl", KUBECONFIG, ...line.split(" "));
  }

  async create(...names: string[]): Promise<void> {
    for (const name of names) {
      // An attempt that failed may have had its effect.
      const attempt = () =>
        this.kubectl(`create configmap ${name}`).catch(() => this.kubectl(`get configmap ${name}`));
      await this.#harness.until(`creation of ${name}`, attempt);
    }
  }

  /** Starts a watch. The result waits for `count` events, ends it, and returns their names. */
  async watch(): Promise<(count: number) => Promise<string[]>> {
    const harness = this.#harness;
    harness.start("watch", ["kubectl", KUBECONFIG, "get", "configmaps", "-w", "-o", "name"]);
    const names = (): string[] => harness.read("watch.log").match(/(?<=^configmap\/).+/gmu) ?? [];
    await harness.until("the watch to start", () => names().length > 0);
    return async (count) => {
      await harness.until("all watch events", () => names().length >= count);
      await harness.kill("watch");
      return names();
    };
  }

  /** Waits until the cache has exactly the objects and versions of `site`. Returns the names. */
  cacheEquals({ name, client }: Site): Promise<string[]> {
    return this.#harness.until(`the cache to equal ${name}`, async () => {
      // With resourceVersion=0 the API server answers from its cache alone.
      const list = await this.kubectl(`get --raw ${CONFIG_MAPS}?resourceVersion=0`);
      const { items } = JSON.parse(list) as { items: ConfigMap[] };
      const cached = new Map(
        items.map(({ metadata }) => [metadata.name, metadata.resourceVersion]),
      );
      const { kvs } = await client.kv.range(STORED, { prefix: true });
      const nameOf = (key: Uint8Array): string => Buffer.from(key).toString().slice(STORED.length);
      const stored = new Map(kvs.map(({ key, modRevision }) => [nameOf(key), `${modRevision}`]));
      return isDeepStrictEqual(cached, stored) && [...stored.keys()].toSorted();
    });
  }
}
