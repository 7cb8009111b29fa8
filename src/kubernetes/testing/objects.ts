/** Small Kubernetes objects as an API server stores them, as byte strings. */

/** A length-delimited protobuf field, with a number below 16 and less than 16 KiB. */
export function field(number: number, content: string): string {
  const { length } = content;
  const size = length < 128 ? [length] : [(length & 127) | 128, length >> 7];
  return String.fromCharCode(number * 8 + 2, ...size) + content;
}

export function stored(kind: string, body: string): string {
  return `k8s\0${field(1, field(1, "v1") + field(2, kind))}${field(2, body)}`;
}

export function pod(name: string, image: string): string {
  const container = field(2, field(1, "web") + field(2, image));
  return stored("Pod", field(1, field(1, name) + field(3, "shop")) + field(2, container));
}

/** As after `kubectl apply`, the password is also in an annotation. */
export function secret(password: string): string {
  const entry = field(1, "password") + field(2, password);
  return stored("Secret", field(1, field(1, "db") + field(12, entry)) + field(2, entry));
}

/** The metadata of an object whose deletion has begun. */
export const TERMINATING = { deletionTimestamp: "2026-01-02T15:04:05Z" };

/** An object in JSON, in which an API server can store every kind. */
export function json(uid: string, metadata: object = {}, rest: object = {}): string {
  return JSON.stringify({ apiVersion: "v1", kind: "Any", metadata: { uid, ...metadata }, ...rest });
}

/** The metadata for controllers of a type such as `apps/v1 Deployment`. Each name is the UID. */
export function ownedBy(type: string, ...uids: string[]): object {
  const [kind, apiVersion = "v1"] = type.split(" ").reverse();
  return {
    ownerReferences: uids.map((uid) => ({ apiVersion, kind, uid, name: uid, controller: true })),
  };
}

/** An EndpointSlice of a Service, with one Pod. */
export function endpointSlice(service: string, ready: boolean): string {
  const labels = { "kubernetes.io/service-name": service };
  return json("slice", { labels }, { endpoints: [{ conditions: { ready } }] });
}
