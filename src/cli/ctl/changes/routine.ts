// Tells the writes that a Kubernetes cluster makes all the time from the changes that someone made.
//
// Invariant: a change is routine only with evidence that a program made it. The kind of an object
// is no evidence, because a person can edit a status, a lease or an event too.

import { byteText } from "../../../base/text.ts";
import { COMPACTION_KEY } from "../../../kubernetes/keys.ts";
import {
  hasKubernetesMagic,
  isEncrypted,
  kubernetesObject,
} from "../../../kubernetes/recognize.ts";
import { FieldManagers } from "./field-managers.ts";
import type { Change } from "./from-backup.ts";
import { changedFields, differingNames, type ObjectVersion } from "./object-change.ts";
import { objectVersion, treeOf } from "./object-change.ts";

/** The field managers of Kubernetes' own components. k3s runs all of them in one program. */
const COMPONENTS: readonly string[] = [
  "kubelet",
  "kube-apiserver",
  "kube-controller-manager",
  "kube-scheduler",
  "kube-proxy",
  "cloud-controller-manager",
  "api-priority-and-fairness-config-consumer-v1",
  "k3s",
];
/** Tools that people run by hand. Browsers, and so dashboards, are all called Mozilla. */
const HAND_TOOL = /^(kubectl|oc|helm|k9s|curl|Wget|Mozilla|node-fetch)\b/;
/** Before there were Leases, leaders renewed this annotation of a ConfigMap or of Endpoints. */
const LEADER_ANNOTATION = "control-plane.alpha.kubernetes.io/leader";
/** API servers announce themselves under these keys, which their API does not serve. */
const API_SERVER_LEASE = /\/(masterleases|peerserverleases)\/[^/]+$/;

const EVENTS: ReadonlySet<string> = new Set(["v1 Event", "events.k8s.io/v1 Event"]);
const ENDPOINTS: ReadonlySet<string> = new Set([
  "v1 Endpoints",
  "discovery.k8s.io/v1 EndpointSlice",
]);
const LEASE = "coordination.k8s.io/v1 Lease";

/** The kinds of routine changes, as they are counted. */
export type Routine =
  | "lease renewals"
  | "status updates"
  | "events"
  | "expired events"
  | "endpoint updates"
  | "compaction marks";

/** What is known about the origin of a change to Kubernetes' data. */
export interface Origin {
  /** The field manager; null if it is unknown. */
  readonly manager: string | null;
  /** Why the manager is unknown; else empty. */
  readonly doubt: string;
  readonly isController: boolean;
  /** Null for a change that must be listed. */
  readonly routine: Routine | null;
  /** True if the change would be routine, had a known controller made it. */
  readonly looksRoutine: boolean;
  /** See `changedFields`. Empty for a new object. */
  readonly fields: readonly string[];
}

function unknown(doubt: string, routine: Routine | null = null): Origin {
  return { manager: null, doubt, isController: false, routine, looksRoutine: false, fields: [] };
}

/** The origin of the deletions that `mayBeExpiry` accepts, if they are several and alone. */
export const EXPIRY = unknown("its etcd lease has expired", "expired events");

/** True for the deletion of an event that had an etcd lease. */
export function mayBeExpiry({ type, prevKv }: Change): boolean {
  if (type !== "delete" || prevKv === undefined || prevKv.lease === 0n) return false;
  const object = kubernetesObject(byteText(prevKv.value));
  return object !== null && EVENTS.has(`${object.apiVersion} ${object.kind}`);
}

function typeOf({ content }: ObjectVersion): string {
  return `${String(content["apiVersion"])} ${String(content["kind"])}`;
}

function isKubernetesValue(value: string): boolean {
  return hasKubernetesMagic(value) || kubernetesObject(value) !== null;
}

/** True if only the time has changed in a Lease, or in the annotation of a leader. */
function isRenewal(before: ObjectVersion, after: ObjectVersion, fields: string[]): boolean {
  if (typeOf(after) === LEASE) return fields.join() === "spec.renewTime";
  if (fields.join() !== "metadata.annotations") return false;
  const annotationsOf = ({ content }: ObjectVersion) =>
    treeOf(treeOf(content["metadata"])["annotations"]);
  const from = annotationsOf(before);
  const to = annotationsOf(after);
  if (differingNames(from, to).join() !== LEADER_ANNOTATION) return false;
  const timeless = (record: unknown): string => String(record).replace(/"renewTime":"[^"]*"/, "");
  return timeless(from[LEADER_ANNOTATION]) === timeless(to[LEADER_ANNOTATION]);
}

/** What a change would count as, if a program made it. */
function kindOf(
  before: ObjectVersion | null,
  after: ObjectVersion,
  fields: string[],
): Routine | null {
  if (EVENTS.has(typeOf(after))) return "events";
  if (before === null || fields.length === 0) return null;
  if (isRenewal(before, after, fields)) return "lease renewals";
  if (fields.every((field) => /^status(\.|$)/.test(field))) return "status updates";
  return ENDPOINTS.has(typeOf(after)) ? "endpoint updates" : null;
}

/**
 * Operators have names of all kinds. One shows itself by renewing a lease that it has written
 * before, by reporting an event under the name of a component, or by repeating its own event.
 */
function actsLikeProgram(
  manager: string,
  kind: Routine,
  before: ObjectVersion | null,
  { content }: ObjectVersion,
): boolean {
  if (kind !== "lease renewals" && kind !== "events") return false;
  if (before !== null) return before.managedFields.some((entry) => entry["manager"] === manager);
  return Boolean(treeOf(content["source"])["component"] || content["reportingComponent"]);
}

/** Finds the origin of each change. It must get the changes of all keys in revision order. */
export class Origins {
  readonly #managers = new FieldManagers();
  readonly #controllers: ReadonlySet<string>;

  /** `controllers` are field managers that count like Kubernetes' own components. */
  constructor(controllers: readonly string[]) {
    this.#controllers = new Set([...COMPONENTS, ...controllers]);
  }

  /**
   * Null for data that is not Kubernetes'. `isAlone` is false if the revision has other changes: an
   * API server writes one key at a time.
   */
  of({ type, kv, prevKv }: Change, isAlone: boolean): Origin | null {
    const key = byteText(kv.key);
    const value = byteText(kv.value);
    const previous = prevKv && byteText(prevKv.value);
    if (type === "delete") {
      return isKubernetesValue(previous ?? "") ? unknown("a deletion records none") : null;
    }
    if (key === COMPACTION_KEY && isAlone) return unknown("not an object", "compaction marks");
    if (isEncrypted(value)) return unknown("the value is encrypted");
    const after = objectVersion(value);
    if (after === null) return isKubernetesValue(value) ? unknown("the value is damaged") : null;
    if (!isAlone) return unknown("written to etcd directly");
    if (kv.version === 1) return this.#ofPut(null, after);
    const before = objectVersion(previous ?? "");
    if (before === null) return unknown("the value before it is not available");
    const isApiServerLease = API_SERVER_LEASE.test(key) && kv.lease !== 0n;
    if (isApiServerLease && after.managedFields.length === 0) {
      return unknown("none is recorded", "lease renewals");
    }
    return this.#ofPut(before, after);
  }

  #ofPut(before: ObjectVersion | null, after: ObjectVersion): Origin {
    const manager = this.#managers.managerOf(before, after);
    if (manager === null) return unknown("none is recorded for this change");
    const fields = before === null ? [] : changedFields(before.content, after.content);
    const isController = this.#controllers.has(manager);
    const kind = HAND_TOOL.test(manager) ? null : kindOf(before, after, fields);
    const isProgram =
      kind !== null && (isController || actsLikeProgram(manager, kind, before, after));
    const routine = isProgram ? kind : null;
    return { manager, doubt: "", isController, routine, looksRoutine: kind !== null, fields };
  }
}
