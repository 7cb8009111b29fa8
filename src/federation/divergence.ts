/** Reports of the changes that a cluster had applied, and that the promoted cluster lacks. */
import type { Sliced } from "../base/sliced.ts";
import { DiskError } from "../platform/disk.ts";
import { DiskWait } from "../platform/disk-reads.ts";
import type { Platform } from "../platform/platform.ts";
import { decodeKeyValue } from "../proto/gen/mvccpb.ts";
import type { DivergenceReport } from "../proto/gen/skeinpb.ts";
import { toBase64 } from "../proto/json/base64.ts";
import { compareBytes } from "../base/text.ts";
import { decodeInternalRaftRequest } from "../proto/gen/etcdserverpb.ts";
import type { BackendReader } from "../storage/backend/backend.ts";
import { copyOfSpan } from "../base/span.ts";
import type { Context } from "./context.ts";
import type { Fork } from "./history.ts";
import { readStored } from "./records.ts";

const NAME = /^divergence-(\d+)-(\d+)-(\d+)\.jsonl$/u;
/** Bytes that are written in one step, or sent in one response. */
const PART_BYTES = 256 * 1024;

type Files = Pick<Context, "platform" | "host">;

/**
 * Writes what this cluster has after `fork`, if anything, before `seed` replaces it. The first line
 * describes the report. Compaction may have removed changes up to its `compactRevision`.
 * @throws DiskError.
 */
export function* writingReport(context: Context, fork: Fork, seed: BackendReader): Sliced<void> {
  const { platform, host, state } = context;
  const { disk, logger } = platform;
  const { currentRevision: lastRevision, compactRevision } = host.store;
  const afterRevision = Math.min(fork.revision, lastRevision);
  const hasOwnRequests = state.shared === undefined || state.appliedSequence > fork.sequence;
  const others = [
    ...(hasOwnRequests ? differingAccounts(host.storage.backend, seed) : []),
    ...pendingRequests(context, fork, seed),
  ];
  if (lastRevision === afterRevision && others.length === 0) return;
  const epoch = state.epoch?.number ?? 0;
  const dir = host.reportsDir;
  const file = disk.openSync(`${dir}/divergence.part`, { write: true, create: true });
  let text = `${JSON.stringify({ epoch, afterRevision, lastRevision, compactRevision })}\n`;
  let offset = 0;
  let count = others.length;
  const flush = (): void => {
    const bytes = new TextEncoder().encode(text);
    disk.writeSync(file, bytes, offset);
    disk.syncSync(file);
    offset += bytes.length;
    text = "";
  };
  try {
    disk.truncateSync(file, 0);
    const changes = host.store.newChangeCursor();
    changes.seek(afterRevision + 1, 0);
    while (changes.next()) {
      const { bytes, start, end } = changes.value;
      if (text.length >= PART_BYTES) flush();
      text += lineOf(changes.main, changes.isTombstone, bytes.subarray(start, end));
      count += 1;
      yield;
    }
    for (const other of others) text += `${JSON.stringify(other, jsonValueOf)}\n`;
    flush();
  } finally {
    disk.closeSync(file);
  }
  const path = `${dir}/divergence-${epoch}-${afterRevision}-${lastRevision}.jsonl`;
  disk.renameSync(`${dir}/divergence.part`, path);
  disk.syncDirSync(dir);
  logger.log("warn", "this cluster had changes that the new primary lacks", {
    "divergence-report": path,
    changes: count,
    remedy: "Read the report, and repeat the writes that are still wanted.",
  });
}

/**
 * Users and roles have no history, so this names those that the seed lacks or that differ in it.
 */
function* differingAccounts(own: BackendReader, seed: BackendReader): Generator<object> {
  for (const [type, bucket] of [
    ["USER", "authUsers"],
    ["ROLE", "authRoles"],
  ] as const) {
    const ours = own.cursor(bucket);
    const theirs = seed.cursor(bucket);
    while (ours.next()) {
      const key = copyOfSpan(ours.key);
      const value = copyOfSpan(ours.value);
      theirs.seek(key);
      // The stored value contains the account's name, so comparing the values is enough.
      const isEqual = theirs.next() && compareBytes(copyOfSpan(theirs.value), value) === 0;
      if (!isEqual) yield { type, name: new TextDecoder().decode(key) };
    }
  }
}

/**
 * The queued requests after `fork`, which another cluster may have acknowledged: a standby may have
 * missed their release, and a promoted cluster acknowledges its whole queue. Only a lossless
 * fail-over at the fork shows that no cluster has. The synchronous standby and a cluster that knows
 * of a switch-over do not rely on that, because the seed's cluster may have been rolled back.
 */
function* pendingRequests({ state }: Context, fork: Fork, seed: BackendReader): Generator<object> {
  const { shared, epoch, stored } = state;
  if (shared === undefined) return;
  const next = readStored(seed)!.shared!.epochs.find(({ previousId }) => previousId === epoch!.id);
  const isLossless = next?.lossless === true && next.sequence === fork.sequence;
  if (isLossless && shared.waitsFor !== stored!.id && shared.successor === 0) return;
  for (const { sequence, data } of state.queue.all()) {
    if (sequence <= fork.sequence) continue;
    const { request } = decodeInternalRaftRequest(data, 0, data.length);
    yield { type: "REQUEST", [request!.case]: request!.value };
  }
}

function jsonValueOf(this: Record<string, unknown>, key: string, value: unknown): unknown {
  const original = this[key];
  if (original instanceof Uint8Array) return toBase64(original);
  return typeof value === "bigint" ? String(value) : value;
}

/** Keys and values are in base64, as at the JSON gateway. */
function lineOf(revision: number, isTombstone: boolean, stored: Uint8Array): string {
  const { key, value, lease } = decodeKeyValue(stored, 0, stored.length);
  const put = { value: toBase64(value), ...(lease === 0n ? {} : { lease: String(lease) }) };
  const change = { revision, type: isTombstone ? "DELETE" : "PUT", key: toBase64(key) };
  return `${JSON.stringify(isTombstone ? change : { ...change, ...put })}\n`;
}

/** This member's reports, oldest first. They stay until an operator deletes the files. */
export function listReports({ platform, host }: Files): DivergenceReport[] {
  const dir = host.reportsDir;
  const reports = platform.disk.listSync(dir).flatMap((name) => {
    const [epoch, afterRevision, lastRevision] = NAME.exec(name)?.slice(1).map(Number) ?? [];
    return epoch === undefined
      ? []
      : [{ epoch, afterRevision, lastRevision, path: `${dir}/${name}` }];
  });
  return reports.sort((a, b) => a.epoch - b.epoch || a.lastRevision - b.lastRevision);
}

/**
 * Passes a part of the report at `path` to `done`, or the error of the disk. `done` is called later
 * if the part is not cached. @throws DiskError if the file cannot be opened.
 */
export function readReport(
  { disk, clock }: Pick<Platform, "disk" | "clock">,
  path: string,
  offset: number,
  done: (part: Uint8Array | DiskError) => void,
): void {
  const file = disk.openSync(path, {});
  const read = (): Uint8Array | DiskError => {
    try {
      const leftBytes = offset < 0 ? 0 : Math.max(0, disk.sizeSync(file) - offset);
      const part = new Uint8Array(Math.min(PART_BYTES, leftBytes));
      return part.length === 0 ? part : part.subarray(0, disk.readSync(file, part, offset));
    } catch (error) {
      if (error instanceof DiskError) return error;
      throw error;
    }
  };
  const attempt = (): void => {
    const part = disk.reads.attempt(read);
    if (part instanceof DiskWait) return part.listen(() => clock.defer(attempt));
    disk.closeSync(file);
    done(part);
  };
  attempt();
}
