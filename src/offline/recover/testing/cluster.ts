// A member with the keys and the requests of a Kubernetes API server.

import { field } from "../../../kubernetes/testing/objects.ts";
import { keyAt } from "../look-back.ts";
import { SETTLED_BYTES } from "../run.ts";
import type { Files } from "./directory.ts";
import { PAGE_BYTES } from "./pages.ts";
import { Recording } from "./recording.ts";
import { del, put, txn } from "./requests.ts";

/** The time at which each `Cluster` begins. */
export const START_MS = Date.UTC(2026, 0, 2, 15);

interface ObjectOptions {
  /** The name of a Deployment. Each object's name is also its UID. */
  readonly owner?: string;
  readonly data?: string;
  /** Default: `shop`, except for a Namespace. */
  readonly namespace?: string;
}

/** An object in protobuf. `type` is like `apps/v1 Deployment`. */
export function object(
  type: string,
  name: string,
  { owner, data = "", namespace = type === "v1 Namespace" ? "" : "shop" }: ObjectOptions = {},
): Buffer {
  const [apiVersion, kind] = type.split(" ") as [string, string];
  const reference = owner && field(13, field(1, "Deployment") + field(3, owner) + field(4, owner));
  const annotation = field(12, field(1, "data") + field(2, data));
  const metadata =
    field(1, name) + field(3, namespace) + field(5, name) + annotation + (reference ?? "");
  const envelope = field(1, field(1, apiVersion) + field(2, kind)) + field(2, field(1, metadata));
  return Buffer.from(`k8s\0${envelope}`, "latin1");
}

/** It begins with the namespace `shop`. Keys are given without `/registry/`. */
export class Cluster extends Recording {
  constructor(...options: ConstructorParameters<typeof Recording>) {
    super(...options);
    if (this.index === 0) this.write("namespaces/shop", object("v1 Namespace", "shop"));
  }

  /** Writes or deletes a key if it has the revision `expected`. Returns the store's revision. */
  write(name: string, value: Uint8Array | string | null, expected?: number, lease = 0n): number {
    const key = `/registry/${name}`;
    const current = keyAt(this.state.store, Buffer.from(key))?.modRevision ?? 0;
    this.send(txn([value === null ? del(key) : put(key, value, lease)], expected ?? current));
    return this.revision;
  }

  /** Renews a node's Lease, so many seconds after the start. */
  renew(seconds: number): this {
    const spec = { renewTime: new Date(START_MS + seconds * 1000).toISOString() };
    const metadata = { name: "node", namespace: "shop", uid: `${this.index}` };
    const lease = { apiVersion: "coordination.k8s.io/v1", kind: "Lease", metadata, spec };
    this.write("leases/shop/node", JSON.stringify(lease));
    return this;
  }

  /** Creates ConfigMaps, with five in each commit and about eight in each leaf. */
  pad(count: number): this {
    for (let at = 0; at < count; at++) {
      const name = `pad${this.index}`;
      this.write(
        `configmaps/shop/${name}`,
        object("v1 ConfigMap", name, { data: ".".repeat(300) }),
      );
      if (at % 5 === 0) this.commit();
    }
    return this;
  }
}

/** A copy of a file in which each copy of an object has lost a bit of its framing. */
export function withFlippedBit(file: Buffer, value: Buffer): Buffer {
  const bytes = Buffer.from(file);
  for (let at = bytes.indexOf(value); at >= 0; at = bytes.indexOf(value)) bytes[at + 5]! ^= 4;
  return bytes;
}

/**
 * An intact database, whose WAL has zeros in the entry of a long value. After that entry, a Secret
 * was deleted, and the cluster ran for some seconds.
 */
export function withHoleInLog(seconds: number): {
  member: Cluster;
  files: Required<Pick<Files, "db" | "wal">>;
} {
  const member = new Cluster();
  member.write("secrets/shop/revoked", object("v1 Secret", "revoked"));
  member.send(put("/settled", ".".repeat(SETTLED_BYTES)));
  member.pad(30).renew(0);
  const block = Math.ceil(member.wal().length / PAGE_BYTES) * PAGE_BYTES;
  member.write(
    "configmaps/shop/long",
    object("v1 ConfigMap", "long", { data: "long".repeat(3000) }),
  );
  member.write("secrets/shop/revoked", null);
  const db = member.pad(30).renew(seconds).commit();
  return { member, files: { db, wal: member.wal().fill(0, block, block + PAGE_BYTES) } };
}
