// The keys below the prefix, and their values. The README of the program has a table of them.

import { bufferText } from "../../../base/text.ts";
import { FollowError } from "../../common/follow/failure.ts";
import { asBuffer, JuteError, JuteReader, JuteWriter } from "../protocol/jute.ts";
import { decodeWrite } from "../protocol/requests.ts";
import { type AclTable, ZkCaller } from "../state/acl.ts";
import { type Command, type RequestEntry, RULES_VERSION } from "../state/machine.ts";
import type { SessionRecord, Summary, ZkMachine } from "../state/machine.ts";
import { isValidPath } from "../state/paths.ts";
import type { Author } from "../state/transaction.ts";
import { type NodeRecord, nodeRecord } from "../state/tree.ts";

/** The most entries in a batch, and so the number of zxids for each revision. */
export const BATCH_ENTRIES_MAX = 4096;
/** The most operations in a transaction: the default of etcd's `--max-txn-ops`. */
export const TXN_OPS_MAX = 128;
/** Only a single item makes a transaction larger, and it stays below etcd's limit of 1.5 MiB. */
export const TXN_BYTES = 1024 * 1024;

/** The names of keys and of their prefixes. A node's path follows `tree`. */
export const Key = {
  checkpoint: "checkpoint",
  delta: "delta/",
  head: "head",
  import: "import",
  instances: "instances/",
  log: "log/",
  sessions: "sessions/",
  tree: "tree",
} as const;

const COMMAND_TYPES: ReadonlySet<string> = new Set([
  "open",
  "move",
  "expire",
  "reap",
  "settings",
  "join",
]);
/** Numbers in keys have this many digits, so that the keys sort by them. */
const NUMBER_DIGITS = 12;

/** A higher number is not a version of the rules, but the first bytes of some other value. */
const RULES_VERSION_PLAUSIBLE_MAX = 1000;

/** A remedy. `skeinctl undo` is none, because it gives the batches of the log new revisions. */
export const GO_BACK = "`skein zookeeper repair --to-revision N` with a revision before the change";

/** The stored data cannot be served. The message says what the operator can do. */
export class ZkDataError extends FollowError {
  override readonly name = "ZkDataError";
}

/** Another program has changed the keys. */
export class ZkDamageError extends ZkDataError {
  /** The message without the remedy. */
  readonly finding: string;

  constructor(finding: string) {
    super(
      `${finding}. Only skein zookeeper may write its keys. Run ${GO_BACK}, or ` +
        "`skein zookeeper repair --accept-damage` to keep what is left",
    );
    this.finding = finding;
  }
}

/** A value is not one that this program writes. */
class FormatError extends Error {}

/** The place of a batch in the log. The key `head` describes the last batch in the same way. */
export interface Position {
  /** The batch's name, `INSTANCE/NUMBER`: the value of `head`. */
  readonly head: string;
  /** The revision of the batch and of `head`. */
  readonly revision: number;
  /** The number of batches up to this one: the version of `head`. */
  readonly batches: number;
}

/** The value of `checkpoint`, as JSON: the state that the keys of nodes and sessions hold. */
export interface Checkpoint extends Summary, Position {
  /** The zxid of the revision `origin`, which is 0 by default. Later zxids count from there. */
  readonly base: number;
  readonly origin?: number;
  readonly digest: number;
  /** Present from the commit of a checkpoint until it has been copied to the keys. */
  readonly delta?: {
    /** What precedes the number in the keys of the chunks. Only a repair sets it. */
    readonly name?: string;
    readonly chunks: number;
    /** For each instance, the number of its last batch that the checkpoint covers. */
    readonly covered: Readonly<Record<string, number>>;
  };
}

/** The value of a key in `instances/`, as JSON. */
export interface InstanceRecord {
  /** The number of the instance's last batch. */
  readonly batch: number;
  /** The newest version of the rules that the instance knows. */
  readonly rules: number;
  /** The newest Raft term that the instance had seen then. */
  readonly term?: number;
}

/** A client's request on its way to the log. `frame` has its xid, its type and its body. */
export interface EncodedRequest extends Author {
  readonly type: "request";
  readonly fence: number;
  readonly frame: Uint8Array;
}

/** The value of a key in `log/`. */
export interface Batch {
  readonly timeMs: number;
  readonly entries: readonly (Command | RequestEntry)[];
}

/** The checkpoint of a prefix that has no log yet. Later zxids lie above that of `machine`. */
export function firstCheckpoint({ summary, digest }: ZkMachine): Checkpoint {
  return { ...summary, head: "", revision: 0, batches: 0, base: summary.zxid, digest };
}

/** @throws ZkDataError if the checkpoint is malformed or needs a newer program. */
export function decodeCheckpoint(value: Uint8Array): Checkpoint {
  return decoding(Key.checkpoint, () => {
    const checkpoint = parseObject<Checkpoint>(asBuffer(value).toString());
    const { rules, zxid, base, origin = 0, revision, batches, gaps, delta } = checkpoint;
    const { treeBytesMax, restoredZxid, digest, head } = checkpoint;
    checkRules(rules);
    expect(Array.isArray(gaps) && gaps.every(Array.isArray), "it has no gaps");
    expectIntegers([zxid, base, origin, revision, batches, ...gaps.flat()]);
    expectIntegers([treeBytesMax, restoredZxid, digest]);
    expect(typeof head === "string", "it has no head");
    if (delta !== undefined) {
      expect(isObject(delta) && isObject(delta.covered), "its delta is malformed");
      expectIntegers([delta.chunks, ...Object.values(delta.covered)]);
    }
    return checkpoint;
  });
}

/** @throws ZkDamageError */
export function decodeInstance(id: string, value: Uint8Array): InstanceRecord {
  return decoding(Key.instances + id, () => {
    const record = parseObject<InstanceRecord>(asBuffer(value).toString());
    expectIntegers([record.batch, record.rules]);
    return record;
  });
}

/** The path of a node, or the id of a session. */
export type RecordId = string | number;

/** The key of a node or a session. */
export function recordKey(id: RecordId): string {
  return typeof id === "string" ? Key.tree + id : Key.sessions + id.toString(16);
}

/** Reverses `recordKey`. Null for all other keys. */
export function recordIdOf(key: string): RecordId | null {
  const path = key.slice(Key.tree.length);
  const id = isValidPath(path) ? path : parseInt(key.slice(Key.sessions.length), 16) || 0;
  return recordKey(id) === key ? id : null;
}

/** The value that the key of a node or a session should have; null if it should not exist. */
export function storedValue({ tree, sessions }: ZkMachine, id: RecordId): string | null {
  if (typeof id === "number") return sessions.has(id) ? JSON.stringify(sessions.get(id)) : null;
  const node = tree.get(id);
  return node === undefined ? null : encodeNode(node.record);
}

/** A number as a part of a key. */
export function numberInKey(value: number): string {
  return String(value).padStart(NUMBER_DIGITS, "0");
}

/** The name of a batch, which follows `log/` in its key. */
export function batchName(instance: string, number: number): string {
  return `${instance}/${numberInKey(number)}`;
}

/**
 * The value of a node's key, with one character for each byte: a line of JSON, and then the data.
 * The JSON leaves out the defaults of `nodeRecord`. Null data has no line break before it.
 */
export function encodeNode(record: NodeRecord): string {
  const { czxid, ctime, data } = record;
  const line =
    `{"czxid":${czxid},"ctime":${ctime}` +
    field("mzxid", record.mzxid, czxid) +
    field("mtime", record.mtime, ctime) +
    field("pzxid", record.pzxid, czxid) +
    field("version", record.version) +
    field("aversion", record.aversion) +
    field("creates", record.creates) +
    field("owner", record.owner) +
    field("ttlMs", record.ttlMs) +
    `,"acl":${record.acl.text}}`;
  return data === null ? line : `${line}\n${data}`;
}

/** Reverses `encodeNode`. Call it in `decoding`. The digest finds the damage that it accepts. */
export function decodeNode(path: string, value: Uint8Array, acls: AclTable): NodeRecord {
  const bytes = asBuffer(value);
  const end = bytes.indexOf("\n");
  const line = bufferText(bytes, 0, end < 0 ? bytes.length : end);
  const { acl: entries, ...fields } = parseObject<{ acl: [string, string, number][] }>(line);
  expect(Array.isArray(entries) && entries.every(isAclEntry), "its ACL is malformed");
  // An imported TTL or time may have been rounded to a number that is no safe integer.
  expect(Object.values(fields).every(Number.isInteger), "a field is not a number");
  const acl = acls.of(entries.map(([scheme, id, perms]) => ({ perms, scheme, id })));
  const data = end < 0 ? null : bufferText(bytes, end + 1);
  return nodeRecord({ ...fields, path, acl, data });
}

/** Decodes the value of a session's key. Call it in `decoding`. */
export function decodeSession(id: number, value: Uint8Array): SessionRecord {
  const session = parseObject<SessionRecord>(asBuffer(value).toString());
  expect(session.id === id, "it has another id");
  expectIntegers([session.timeoutMs, session.fence]);
  return session;
}

/** Packs keys with their new values into the values of `delta/`. Null deletes a key. */
export function* encodeDelta(writes: Iterable<[string, string | null]>): Generator<Buffer> {
  const out = new JuteWriter();
  for (const [key, value] of writes) {
    const bytes = Buffer.byteLength(key) + (value?.length ?? 0);
    if (out.length > 0 && out.length + bytes > TXN_BYTES) yield out.take();
    out.string(key).data(value);
  }
  if (out.length > 0) yield out.take();
}

/** The keys and values in one chunk of a delta. @throws JuteError */
export function decodeDelta(chunk: Uint8Array): [string, Uint8Array | null][] {
  const writes: [string, Uint8Array | null][] = [];
  for (const input = new JuteReader(chunk); !input.isAtEnd;) {
    writes.push([input.string(), input.buffer()]);
  }
  return writes;
}

/** Encodes a batch. Each caller is written once, and later entries have only its index. */
export class BatchEncoder {
  readonly #out = new JuteWriter();
  readonly #callers = new Map<string, number>();
  #count = 0;

  constructor(rules: number, timeMs: number) {
    this.#out.int(rules).long(Math.floor(timeMs));
  }

  /** Returns false if the batch is full. The first entry always fits. */
  add(entry: Command | EncodedRequest): boolean {
    const out = this.#out;
    const bytes = out.length + (entry.type === "request" ? entry.frame.length : 0);
    if (this.#count === BATCH_ENTRIES_MAX || (this.#count > 0 && bytes > TXN_BYTES)) return false;
    this.#count++;
    if (entry.type !== "request") {
      out.int(-1).string(JSON.stringify(entry));
      return true;
    }
    const { text } = entry.caller;
    const index = this.#callers.get(text);
    out.int(index ?? this.#callers.size);
    if (index === undefined) {
      out.string(text);
      this.#callers.set(text, this.#callers.size);
    }
    out.long(entry.session).long(entry.fence).buffer(entry.frame);
    return true;
  }

  finish(): Buffer {
    return this.#out.take();
  }
}

/** @throws ZkDataError if the batch is malformed or needs a newer program. */
export function decodeBatch(name: string, value: Uint8Array): Batch {
  return decoding(Key.log + name, () => {
    const input = new JuteReader(value);
    checkRules(input.int());
    const timeMs = input.long();
    const callers: ZkCaller[] = [];
    const entries: (Command | RequestEntry)[] = [];
    while (!input.isAtEnd) {
      const index = input.int();
      if (index === callers.length) callers.push(decodeCaller(input));
      expect(index < callers.length, "unknown caller");
      entries.push(index < 0 ? decodeCommand(input) : decodeRequest(input, callers[index]));
    }
    return { timeMs, entries };
  });
}

/**
 * Runs `decode`, and reports a malformed value as damage of `key`. Any other exception is a bug,
 * and passes unchanged. @throws ZkDataError
 */
export function decoding<T>(key: string, decode: () => T): T {
  try {
    return decode();
  } catch (error) {
    if (!(error instanceof FormatError || error instanceof JuteError)) throw error;
    throw new ZkDamageError(`the key ${JSON.stringify(key)} is not understood (${error.message})`);
  }
}

function decodeCommand(input: JuteReader): Command {
  const command = parseObject<Command>(input.string());
  expect(COMMAND_TYPES.has(command.type), "unknown command");
  if (command.type === "settings") checkRules(command.rules ?? RULES_VERSION);
  return command;
}

function decodeRequest(input: JuteReader, caller: ZkCaller): RequestEntry {
  const session = input.long();
  const fence = input.long();
  const bytes = input.buffer();
  expect(bytes !== null, "a request is missing");
  const frame = new JuteReader(bytes);
  // Only the connection needs the xid.
  frame.int();
  const request = decodeWrite(frame.int(), frame);
  expect(request !== null, "unknown request");
  return { type: "request", session, fence, caller, request };
}

function decodeCaller(input: JuteReader): ZkCaller {
  const identities = parseObject<ZkCaller["identities"]>(input.string());
  expect(Array.isArray(identities) && identities.every(isObject), "a caller is malformed");
  return new ZkCaller(identities as ZkCaller["identities"]);
}

function parseObject<T>(text: string): T {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    throw error instanceof SyntaxError ? new FormatError("it is not JSON") : error;
  }
  expect(isObject(value), "it is not a JSON object");
  return value as T;
}

function isObject(value: unknown): boolean {
  return typeof value === "object" && value !== null;
}

function isAclEntry(entry: unknown): boolean {
  if (!Array.isArray(entry)) return false;
  const [scheme, id, perms] = entry as unknown[];
  return typeof scheme === "string" && typeof id === "string" && typeof perms === "number";
}

function expect(condition: boolean, problem: string): asserts condition {
  if (!condition) throw new FormatError(problem);
}

function expectIntegers(values: readonly unknown[]): void {
  expect(values.every(Number.isSafeInteger), "a number is missing");
}

function checkRules(rules: number): void {
  expect(rules >= 1 && rules <= RULES_VERSION_PLAUSIBLE_MAX, "it has no version");
  if (rules > RULES_VERSION) {
    throw new ZkDataError(
      `the data follows version ${rules} of the rules, and this program knows only version ` +
        `${RULES_VERSION}; upgrade Skein on this host`,
    );
  }
}

function field(name: keyof NodeRecord, value: number, fallback = 0): string {
  return value === fallback ? "" : `,"${name}":${value}`;
}
