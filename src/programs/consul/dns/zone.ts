// The names of the DNS domain, and the encoded records for them.

import { isIP } from "node:net";
import * as dns from "dns-packet";
import { type CatalogInstance, hasTag, instancesOf, statusOf } from "../model/catalog.ts";
import type { ConsulMirror } from "../store/mirror.ts";
import type { ServiceRecord } from "../store/records.ts";
import { TOPICS } from "../store/state.ts";
import { nodeKey, RIGHTS } from "../store/tables.ts";

/** The size of the header of a DNS message. */
export const HEADER_BYTES = 12;
/** Stands for the name in the question (RFC 1035 §4.1.4). */
const QUESTION_POINTER = Buffer.of(0xc0, HEADER_BYTES);
/** Services whose records are kept. Each change is compared with all of them. */
const CACHED_SERVICES_MAX = 2048;
const HOST_NAME = /^(?=.{1,253}$)([\w-]{1,63}\.)*[\w-]{1,63}\.?$/;
/** What is in front of the domain: a name, its kind, and perhaps a data centre. */
const NAME = /^(?:(.+)\.)?(service|node|addr|query|connect)(?:\.([^.]+))?$/;
/** `_service._tag` (RFC 2782), and `tag.service`. */
const SRV_NAME = /^_([^.]+)\._([^.]+)$/;
const TAGGED_NAME = /^(?:(.+)\.)?([^.]+)$/;

/** An address with its encoded records, whose owner is the name in the question. */
export interface DnsTarget {
  readonly address: string;
  readonly type: "A" | "AAAA" | "CNAME";
  readonly record: Buffer;
  /** Only for an instance of a service. `glue` has the address of `host`, which `srv` names. */
  readonly service?: ServiceRecord;
  readonly srv?: Buffer;
  readonly host?: string;
  readonly glue?: Buffer;
}

/** The targets of a name, which may exist without any; or why there is no such name. */
export type Lookup = readonly DnsTarget[] | "unknown" | "unsupported";

/** True if `text` can be encoded as a DNS name. */
export function isDnsName(text: string): boolean {
  return HOST_NAME.test(text);
}

/** Encodes one record. Its TTL is 0, so that no cache keeps an instance that has failed. */
export function encodeRecord(record: dns.Answer): Buffer {
  return Buffer.from(dns.encode({ answers: [record] }).subarray(HEADER_BYTES));
}

/** Encodes a record whose name is `.`, and replaces that name. The library compresses no names. */
function encodeAnswer(record: dns.Answer): Buffer {
  return Buffer.concat([QUESTION_POINTER, encodeRecord(record).subarray(1)]);
}

/** Empty for an address that DNS cannot express. */
function targetsAt(address: string): DnsTarget[] {
  const family = address.includes("%") ? 0 : isIP(address);
  if (family === 0 && !isDnsName(address)) return [];
  const type = family === 0 ? "CNAME" : family === 4 ? "A" : "AAAA";
  return [{ address, type, record: encodeAnswer({ name: ".", type, data: address }) }];
}

function addressOfHex(hex: string): string {
  if (/^[\da-f]{8}$/.test(hex)) return Buffer.from(hex, "hex").join(".");
  return /^[\da-f]{32}$/.test(hex) ? hex.match(/.{4}/g)!.join(":") : "";
}

/** Looks names up in the mirror. */
export class DnsZone {
  readonly #mirror: ConsulMirror;
  readonly #datacenter: string;
  readonly #domain: string;
  /** The healthy instances by service, until one of `topics` changes. */
  readonly #services = new Map<string, { topics: string[]; targets: DnsTarget[] }>();

  constructor(mirror: ConsulMirror, datacenter: string, domain: string) {
    this.#mirror = mirror;
    this.#datacenter = datacenter;
    this.#domain = domain;
    mirror.listeners.add((change) => {
      for (const [name, { topics }] of this.#services) {
        if (topics.some((topic) => change.topics === null || change.topics.get(topic)))
          this.#services.delete(name);
      }
    });
  }

  /** `relative` is in lower case, without the domain. A name that may not be read is unknown. */
  lookUp(relative: string, mayRead: (key: string) => boolean): Lookup {
    if (relative === "" || relative === this.#datacenter) return [];
    const match = NAME.exec(SRV_NAME.test(relative) ? `${relative}.service` : relative);
    if (match === null) return "unknown";
    const [, name, kind, datacenter] = match;
    if ((datacenter && datacenter !== this.#datacenter) || kind === "query" || kind === "connect")
      return "unsupported";
    // A resolver that asks label by label would give up at an unknown name (RFC 8020).
    if (!name) return [];
    const targets = this.#targetsOf(kind, name, mayRead);
    return targets.length > 0 ? targets : "unknown";
  }

  #targetsOf(kind: string, name: string, mayRead: (key: string) => boolean): readonly DnsTarget[] {
    if (kind === "addr") return targetsAt(addressOfHex(name));
    if (kind === "node") {
      const node = this.#mirror.state.get(nodeKey(name));
      return node && mayRead(RIGHTS.node(name)) ? targetsAt(node.record.Address) : [];
    }
    const srv = SRV_NAME.exec(name);
    const tagged = TAGGED_NAME.exec(name);
    const [service, tag] = srv
      ? [srv[1], srv[2] === "tcp" ? "" : srv[2]]
      : [tagged?.[2], tagged?.[1]];
    if (!service || !mayRead(RIGHTS.service(service))) return [];
    const targets = this.#services.get(service)?.targets ?? this.#load(service);
    return tag ? targets.filter((each) => hasTag(each.service!, tag)) : targets;
  }

  #load(name: string): DnsTarget[] {
    const instances = instancesOf(this.#mirror.state, name);
    if (instances.length === 0) return [];
    const targets = instances.flatMap((each) => this.#encode(each) ?? []);
    if (this.#services.size >= CACHED_SERVICES_MAX)
      this.#services.delete(this.#services.keys().next().value!);
    this.#services.set(name, { topics: [TOPICS.service(name), TOPICS.health(name)], targets });
    return targets;
  }

  #encode({ node, service: { record: service }, checks }: CatalogInstance): DnsTarget | null {
    const status = statusOf(checks);
    const [target] = targetsAt(service.Address || node.record.Address);
    if (status === "critical" || target === undefined) return null;
    const { address, type, record } = target;
    const weight = service.Weights?.[status === "passing" ? "Passing" : "Warning"] ?? 1;
    if ([service.Port, weight].some((each) => each < 0 || each > 0xffff)) return null;
    const srvTo = (host: string): Buffer =>
      encodeAnswer({
        name: ".",
        type: "SRV",
        data: { priority: 1, weight, port: service.Port, target: host },
      });
    if (type === "CNAME") return { address, type, record, service, srv: srvTo(address) };
    const suffix = `${this.#datacenter}.${this.#domain}`;
    const ofNode = `${node.record.Node}.node.${suffix}`;
    const hex = record.subarray(type === "A" ? -4 : -16).toString("hex");
    const name =
      address === node.record.Address && isDnsName(ofNode) ? ofNode : `${hex}.addr.${suffix}`;
    return {
      address,
      type,
      record,
      service,
      srv: srvTo(name),
      host: name,
      glue: encodeRecord({ name, type, data: address }),
    };
  }
}
