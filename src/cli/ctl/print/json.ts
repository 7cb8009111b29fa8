import type {
  AlarmMember,
  AlarmResult,
  DeleteResult,
  DowngradeInfo,
  KeyValue,
  Member,
  MemberAddResult,
  MemberListResult,
  OpResult,
  PutResult,
  RangeResult,
  ResponseHeader,
  StatusResult,
  TxnResult,
  WatchEvent,
} from "../../../client/index.ts";
import { goJsonString } from "../../../base/go/go-text.ts";
import { toByteString } from "../../../base/text.ts";
import type { Io } from "../io.ts";
import { printAll } from "./pieces.ts";
import type {
  EndpointHash,
  EndpointHealth,
  EndpointStatus,
  Printer,
  PrintOptions,
  WatchAnswer,
} from "./printer.ts";

/** The JSON text of a value, or null to leave the value out. */
type Encoded = string | null;

/**
 * Stands for the elements of a list that `JsonPrinter` prints one by one. No JSON text has this
 * character.
 */
const ELEMENTS = "\0";

/** An object with the fields whose value is not null. */
export function object(fields: readonly (readonly [name: string, value: Encoded])[]): string {
  let json = "";
  for (const [name, value] of fields) {
    if (value !== null) json += `${json === "" ? "" : ","}"${name}":${value}`;
  }
  return `{${json}}`;
}

function array(values: readonly string[]): string {
  return `[${values.join(",")}]`;
}

/** A list; left out when it is empty. */
export function list(values: readonly string[]): Encoded {
  return values.length === 0 ? null : array(values);
}

/** A number; left out when it is 0. */
export function number(value: number | bigint): Encoded {
  return value === 0 || value === 0n ? null : String(value);
}

/** A boolean; left out when it is false. */
export function bool(value: boolean): Encoded {
  return value ? "true" : null;
}

/** Bytes in base64; left out when they are empty. */
export function bytes(value: Uint8Array): Encoded {
  if (value.length === 0) return null;
  return `"${Buffer.from(value.buffer, value.byteOffset, value.length).toString("base64")}"`;
}

/** A JSON string, escaped as by Go. */
export function quoted(value: string): string {
  return goJsonString(toByteString(value));
}

function text(value: string): Encoded {
  return value === "" ? null : quoted(value);
}

/** The header's fields, for responses that inline them. */
export function headerFields(value: ResponseHeader): (readonly [name: string, value: Encoded])[] {
  return [
    ["cluster_id", number(value.clusterId)],
    ["member_id", number(value.memberId)],
    ["revision", number(value.revision)],
    ["raft_term", number(value.raftTerm)],
  ];
}

/** A header. */
export function header(value: ResponseHeader): string {
  return object(headerFields(value));
}

/** A key with its value and revisions. */
export function keyValue(kv: KeyValue, hasValue = true): string {
  return object([
    ["key", bytes(kv.key)],
    ["create_revision", number(kv.createRevision)],
    ["mod_revision", number(kv.modRevision)],
    ["version", number(kv.version)],
    ["value", hasValue ? bytes(kv.value) : null],
    ["lease", number(kv.lease)],
  ]);
}

function keyValues(kvs: readonly KeyValue[]): Encoded {
  return list(kvs.map((kv) => keyValue(kv)));
}

/** A list of `ELEMENTS`; left out when it is empty. */
function placeholder(values: readonly unknown[]): Encoded {
  return list(values.length === 0 ? [] : [ELEMENTS]);
}

function range(result: RangeResult, kvs = keyValues(result.kvs)): string {
  return object([
    ["header", header(result.header)],
    ["kvs", kvs],
    ["more", bool(result.more)],
    ["count", number(result.count)],
  ]);
}

function put(result: PutResult): string {
  return object([
    ["header", header(result.header)],
    ["prev_kv", result.prevKv === undefined ? null : keyValue(result.prevKv)],
  ]);
}

function deletion(result: DeleteResult, prevKvs = keyValues(result.prevKvs)): string {
  return object([
    ["header", header(result.header)],
    ["deleted", number(result.deleted)],
    ["prev_kvs", prevKvs],
  ]);
}

function operation(response: OpResult): string {
  switch (response.kind) {
    case "range":
      return object([["response_range", range(response.result)]]);
    case "put":
      return object([["response_put", put(response.result)]]);
    case "delete":
      return object([["response_delete_range", deletion(response.result)]]);
    case "txn":
      return object([["response_txn", txn(response.result)]]);
    case "unknown":
      return "{}";
  }
}

function txn(result: TxnResult): string {
  return object([
    ["header", header(result.header)],
    ["succeeded", bool(result.succeeded)],
    ["responses", list(result.responses.map((each) => object([["Response", operation(each)]])))],
  ]);
}

function event({ type, kv, prevKv }: WatchEvent): string {
  return object([
    ["type", type === "delete" ? "1" : null],
    ["kv", keyValue(kv)],
    ["prev_kv", prevKv === undefined ? null : keyValue(prevKv)],
  ]);
}

/**
 * Not a protobuf message, but a structure of etcd's client: it has all fields, with their Go names.
 */
function watch({ header: of, events, compactRevision, canceled }: WatchAnswer): string {
  return object([
    ["Header", of === undefined ? "{}" : header(of)],
    ["Events", placeholder(events) ?? "null"],
    ["CompactRevision", String(compactRevision)],
    ["Canceled", String(canceled)],
    ["Created", "false"],
    ["CancelReason", '""'],
  ]);
}

function alarm(value: AlarmMember): string {
  return object([
    ["memberID", number(value.memberID)],
    ["alarm", number(value.alarm)],
  ]);
}

function downgrade(value: DowngradeInfo): string {
  return object([
    ["enabled", bool(value.enabled)],
    ["targetVersion", text(value.targetVersion)],
  ]);
}

function status(value: StatusResult): string {
  const info = value.downgradeInfo;
  return object([
    ["header", header(value.header)],
    ["version", text(value.version)],
    ["dbSize", number(value.dbSize)],
    ["leader", number(value.leader)],
    ["raftIndex", number(value.raftIndex)],
    ["raftTerm", number(value.raftTerm)],
    ["raftAppliedIndex", number(value.raftAppliedIndex)],
    ["errors", list(value.errors.map(quoted))],
    ["dbSizeInUse", number(value.dbSizeInUse)],
    ["isLearner", bool(value.isLearner)],
    ["storageVersion", text(value.storageVersion)],
    ["dbSizeQuota", number(value.dbSizeQuota)],
    ["downgradeInfo", info === undefined ? null : downgrade(info)],
  ]);
}

function member(value: Member, id: Encoded): string {
  return object([
    ["ID", id],
    ["name", text(value.name)],
    ["peerURLs", list(value.peerURLs.map(quoted))],
    ["clientURLs", list(value.clientURLs.map(quoted))],
    ["isLearner", bool(value.isLearner)],
  ]);
}

/**
 * A response with all members, and with the added one if there is one. With `isHex`, ids are
 * hexadecimal texts, and empty lists are not left out.
 */
export function memberAnswer(result: MemberListResult | MemberAddResult, isHex: boolean): string {
  const each = (value: Member): string =>
    member(value, isHex ? quoted(value.id.toString(16)) : number(value.id));
  const members = result.members.map(each);
  return object([
    ["header", isHex ? hexHeader(result.header) : header(result.header)],
    ["member", "member" in result ? each(result.member) : null],
    ["members", isHex ? array(members) : list(members)],
  ]);
}

function hexHeader({ clusterId, memberId, revision, raftTerm }: ResponseHeader): string {
  return object([
    ["cluster_id", quoted(clusterId.toString(16))],
    ["member_id", quoted(memberId.toString(16))],
    ["revision", number(revision)],
    ["raft_term", number(raftTerm)],
  ]);
}

/** A list of endpoints; `null` when it is empty. */
function endpoints(values: readonly string[]): string {
  return values.length === 0 ? "null" : array(values);
}

/** Prints responses as one line of JSON, with the fields of the protobuf messages. */
export class JsonPrinter implements Printer {
  #io: Io;
  #hex: boolean;

  constructor(io: Io, options: PrintOptions) {
    this.#io = io;
    this.#hex = options.hex;
  }

  get(result: RangeResult): void {
    this.#longLine(range(result, placeholder(result.kvs)), result.kvs, keyValue);
  }

  put(result: PutResult): void {
    this.#line(put(result));
  }

  del(result: DeleteResult): void {
    this.#longLine(deletion(result, placeholder(result.prevKvs)), result.prevKvs, keyValue);
  }

  txn(result: TxnResult): void {
    this.#line(txn(result));
  }

  watch(answer: WatchAnswer): void {
    this.#longLine(watch(answer), answer.events, event);
  }

  alarm(result: AlarmResult): void {
    const alarms = list(result.alarms.map(alarm));
    this.#line(
      object([
        ["header", result.header === undefined ? null : header(result.header)],
        ["alarms", alarms],
      ]),
    );
  }

  memberList(result: MemberListResult): void {
    this.#line(memberAnswer(result, this.#hex));
  }

  endpointHealth(list: readonly EndpointHealth[]): void {
    const items = list.map((each) =>
      object([
        ["endpoint", goJsonString(each.endpoint)],
        ["health", String(each.health)],
        ["took", goJsonString(each.took)],
        ["error", each.error === "" ? null : goJsonString(each.error)],
      ]),
    );
    this.#line(endpoints(items));
  }

  endpointStatus(list: readonly EndpointStatus[]): void {
    const items = list.map((each) =>
      object([
        ["Endpoint", goJsonString(each.endpoint)],
        ["Status", status(each.status)],
      ]),
    );
    this.#line(endpoints(items));
  }

  endpointHashKv(list: readonly EndpointHash[]): void {
    const items = list.map(({ endpoint, hashKv }) => {
      const value = object([
        ["header", header(hashKv.header)],
        ["hash", number(hashKv.hash)],
        ["compact_revision", number(hashKv.compactRevision)],
        ["hash_revision", number(hashKv.hashRevision)],
      ]);
      return object([
        ["Endpoint", goJsonString(endpoint)],
        ["HashKV", value],
      ]);
    });
    this.#line(endpoints(items));
  }

  /** Prints `json`, with `values` in place of `ELEMENTS`. */
  #longLine<T>(json: string, values: readonly T[], encode: (value: T) => string): void {
    const [head = "", tail = ""] = json.split(ELEMENTS);
    const textOf = (value: T, at: number): string => (at === 0 ? "" : ",") + encode(value);
    printAll(this.#io, values, textOf, { head, tail: `${tail}\n` });
  }

  #line(json: string): void {
    this.#io.out(`${json}\n`);
  }
}
