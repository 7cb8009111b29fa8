/** What the users and the nodes of a small cluster ask of its API server. */
import type { Prng } from "../../../../src/base/prng.ts";
import { manifest } from "../../kubernetes/shop.ts";
import type { ControlPlane } from "./control-plane.ts";

const NAMESPACES = ["shop", "billing", "search"];
const NODES = ["node-1", "node-2", "node-3"];
const LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases";
const DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
const RBAC = "rbac.authorization.k8s.io/v1";

/** One kind of object that users create, change and delete. */
interface Kind {
  /** The API version and the kind. */
  readonly type: string;
  readonly plural: string;
  /** Its share of the objects, relative to the other kinds. */
  readonly weight: number;
  /** Random fields for the object `name`, which also serve as a patch. */
  readonly fields: (prng: Prng, name: string) => object;
}

/** A configuration file of about this size. Its lines are numbered, so no two blocks are equal. */
function settings(prng: Prng, bytes: number): string {
  const line = (_: unknown, at: number): string =>
    `setting-${at}: the value of this setting is chosen by the team of the application\n`;
  return `version: ${prng.below(1e9)}\n${Array.from({ length: bytes / 80 }, line).join("")}`;
}

const KINDS: readonly Kind[] = [
  {
    type: "v1 ConfigMap",
    plural: "configmaps",
    weight: 6,
    fields: (prng) => {
      const bytes = prng.chance(0.3) ? prng.between(5000, 40_000) : prng.between(100, 1500);
      return { data: { "settings.yaml": settings(prng, bytes) } };
    },
  },
  {
    type: "v1 Secret",
    plural: "secrets",
    weight: 6,
    fields: (prng) => ({ stringData: { password: `${prng.below(1e9)}`.repeat(20) } }),
  },
  {
    type: "example.com/v1 Widget",
    plural: "widgets",
    weight: 5,
    fields: (prng) => ({ spec: { field0: settings(prng, prng.chance(0.1) ? 9000 : 200) } }),
  },
  {
    type: "apps/v1 Deployment",
    plural: "deployments",
    weight: 1,
    fields: (prng, app) => {
      const containers = [{ name: "main", image: `shop:${prng.below(3)}` }];
      const template = { metadata: { labels: { app } }, spec: { containers } };
      const selector = { matchLabels: { app } };
      return { spec: { replicas: prng.between(1, 3), selector, template } };
    },
  },
  {
    type: "v1 Service",
    plural: "services",
    weight: 1,
    fields: (prng, app) => ({ spec: { selector: { app }, ports: [{ port: 80 + prng.below(9) }] } }),
  },
  {
    type: `${RBAC} Role`,
    plural: "roles",
    weight: 1,
    fields: (prng) => {
      const verbs = [prng.pick(["get", "list", "delete"])];
      return { rules: [{ apiGroups: [""], resources: ["secrets"], verbs }] };
    },
  },
];
const WEIGHTED_KINDS = KINDS.flatMap((kind) => Array.from({ length: kind.weight }, () => kind));

/** A definition whose schema spans several pages, as those of real operators do. */
function definition(kind: string, plural: string, scope: string): object {
  const fields = Array.from({ length: 120 }, (_, at) => [
    `field${at}`,
    { type: "string", description: `The setting ${at} of a ${kind}. Its operator reads it.` },
  ]);
  const spec = { type: "object", properties: Object.fromEntries(fields) as object };
  const schema = { openAPIV3Schema: { type: "object", properties: { spec } } };
  const versions = [{ name: "v1", served: true, storage: true, schema }];
  return manifest("apiextensions.k8s.io/v1 CustomResourceDefinition", `${plural}.example.com`, {
    spec: { group: "example.com", scope, names: { kind, plural }, versions },
  });
}

function folderOf({ type, plural }: Kind, namespace: string): string {
  const [version] = type.split(" ");
  return `/${version === "v1" ? "api" : "apis"}/${version}/namespaces/${namespace}/${plural}`;
}

/** Its seed fixes its requests. The controllers add their own. */
export class Workload {
  readonly #plane: ControlPlane;
  readonly #prng: Prng;
  /** The objects that may be changed or deleted. */
  readonly #objects: { readonly kind: Kind; readonly name: string; readonly at: string }[] = [];
  #names = 0;
  #owner: object = {};

  constructor(plane: ControlPlane, prng: Prng) {
    this.#plane = plane;
    this.#prng = prng;
  }

  /** Creates the namespaces, the definitions and the nodes. */
  async begin(): Promise<void> {
    const post = (at: string, object: object) => this.#plane.call("POST", at, object);
    for (const name of NAMESPACES) await post("/api/v1/namespaces", manifest("v1 Namespace", name));
    await post(DEFINITIONS, definition("Widget", "widgets", "Namespaced"));
    await post(DEFINITIONS, definition("Factory", "factories", "Cluster"));
    const factory = manifest("example.com/v1 Factory", "main");
    const { uid } = (await post("/apis/example.com/v1/factories", factory)).metadata;
    this.#owner = { apiVersion: "example.com/v1", kind: "Factory", name: "main", uid };
    for (const name of NODES) {
      await post("/api/v1/nodes", manifest("v1 Node", name));
      const spec = { holderIdentity: name, leaseDurationSeconds: 40 };
      await post(LEASES, manifest("coordination.k8s.io/v1 Lease", name, { spec }));
    }
  }

  /** Creates one object. */
  async create(namespace = this.#prng.pick(NAMESPACES)): Promise<void> {
    const kind = this.#prng.pick(WEIGHTED_KINDS);
    const name = `object-${this.#names++}`;
    const folder = folderOf(kind, namespace);
    const metadata = kind.plural === "widgets" ? { ownerReferences: [this.#owner] } : {};
    const object = manifest(kind.type, name, kind.fields(this.#prng, name), metadata);
    await this.#plane.call("POST", folder, object);
    if (NAMESPACES.includes(namespace)) this.#objects.push({ kind, name, at: `${folder}/${name}` });
  }

  /** Makes one change. Most changes go to the newer objects, so the older ones leave the WAL. */
  async step(): Promise<void> {
    const prng = this.#prng;
    const dice = prng.below(100);
    const position = Math.max(prng.below(this.#objects.length), prng.below(this.#objects.length));
    const { kind, name, at } = this.#objects[position]!;
    if (dice < 35) await this.#heartbeat();
    else if (dice < 70) await this.#plane.call("PATCH", at, kind.fields(prng, name));
    else if (dice < 86) await this.create();
    else {
      this.#objects.splice(position, 1);
      await this.#plane.call("DELETE", at);
    }
  }

  /** Fills a namespace, and deletes it. For some seconds, a sound store then has orphans. */
  async deleteNamespace(): Promise<void> {
    const name = `preview-${this.#names++}`;
    await this.#plane.call("POST", "/api/v1/namespaces", manifest("v1 Namespace", name));
    for (let count = 0; count < 8; count++) await this.create(name);
    await this.#plane.call("DELETE", `/api/v1/namespaces/${name}`);
  }

  async #heartbeat(): Promise<void> {
    const renewTime = new Date().toISOString().replace("Z", "000Z");
    await this.#plane.call("PATCH", `${LEASES}/${this.#prng.pick(NODES)}`, { spec: { renewTime } });
  }
}
