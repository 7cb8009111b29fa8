// The fields that a filter may name. A misspelt one is refused even if there is no row to test.

/** The zero of a plain field, a list, or an object. The field `*` stands for every key of a map. */
export type Shape = "" | 0 | false | [Shape] | { readonly [field: string]: Shape };

const texts = (names: string): Record<string, Shape> =>
  Object.fromEntries(names.split(" ").map((name) => [name, ""]));

const MAP = texts("*");
const NODE = { ...texts("ID Node Address Datacenter"), TaggedAddresses: MAP, Meta: MAP };
const CHECK: Shape = {
  ...texts("Node CheckID Name Status Notes Output ServiceID ServiceName Type"),
  ServiceTags: [""],
};
/** No instance belongs to a service mesh, but filters name those fields to leave proxies out. */
const INSTANCE: Record<string, Shape> = {
  ...texts("ID Kind Address"),
  Tags: [""],
  Meta: MAP,
  Port: 0,
  TaggedAddresses: { "*": { Address: "", Port: 0 } },
  Weights: { Passing: 0, Warning: 0 },
  Locality: texts("Region Zone"),
  EnableTagOverride: false,
  Connect: { Native: false },
  Proxy: {
    ...texts("DestinationServiceName DestinationServiceID LocalServiceAddress"),
    LocalServicePort: 0,
    MeshGateway: texts("Mode"),
    Upstreams: [texts("DestinationType DestinationName Datacenter")],
  },
};
const SERVICE: Shape = { ...INSTANCE, Service: "" };

/** By the kind of row. */
export const SHAPES = {
  node: NODE,
  check: CHECK,
  service: SERVICE,
  health: { Node: NODE, Service: SERVICE, Checks: [CHECK] },
  catalogService: {
    ...texts("ID Node Address Datacenter ServiceName"),
    ...Object.fromEntries(Object.entries(INSTANCE).map(([name, each]) => [`Service${name}`, each])),
    TaggedAddresses: MAP,
    NodeMeta: MAP,
  },
} satisfies Record<string, Shape>;

/** The shape of the field at `path`; undefined if there is no such field. */
export function shapeAt(shape: Shape | undefined, path: readonly string[]): Shape | undefined {
  if (path.length === 0) return shape;
  if (typeof shape !== "object") return undefined;
  if (Array.isArray(shape)) return shapeAt(shape[0], path);
  return shapeAt(shape[Object.hasOwn(shape, path[0]) ? path[0] : "*"], path.slice(1));
}
