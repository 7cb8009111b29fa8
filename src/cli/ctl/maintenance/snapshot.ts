import { type Client, EtcdError } from "../../../client/index.ts";
import { humanBytes } from "../../../base/units.ts";
import { goDuration } from "../../../base/go/go-text.ts";
import { fromByteString, toByteString } from "../../../base/text.ts";
import { errorText, withSession } from "../command/session.ts";
import type { Session } from "../command/session.ts";
import { extension } from "../../common/command-tree.ts";
import { ProgressBar } from "../../../base/terminal/progress.ts";
import { ToolError, Exit } from "../../../base/terminal/exit.ts";
import type { Command, Invocation, Io, NewFile } from "../io.ts";
import { log } from "../log.ts";

/** etcdctl's exit code when a snapshot could not be saved. */
const EXIT_NOT_SAVED = 5;
/** The exit code when the file was saved, but may lack acknowledged writes. */
const EXIT_MAY_BE_STALE = 6;
/** A snapshot consists of whole pages and a digest of 32 bytes. */
const SNAPSHOT_UNIT_BYTES = 512;
const DIGEST_BYTES = 32;

/** What was downloaded. */
interface Received {
  readonly bytes: number;
  readonly version: string;
}

async function receive(
  io: Io,
  client: Client,
  file: NewFile,
  options: { readonly timeoutMs?: number },
): Promise<Received> {
  let bytes = 0;
  let version = "";
  const progress = new ProgressBar(io);
  try {
    for await (const piece of client.maintenance.snapshot(options)) {
      file.write(piece.blob);
      bytes += piece.blob.length;
      version = piece.version;
      progress.show("saving snapshot", bytes, bytes + piece.remainingBytes);
    }
  } finally {
    progress.end();
  }
  return { bytes, version };
}

async function warnOfSettings(io: Io, client: Client, timeoutMs: number): Promise<void> {
  try {
    const { features, deleteDenials } = await client.settings.get({
      serializable: true,
      timeoutMs,
    });
    if (features.length === 0) return;
    log(io, "warn", "etcdutl restore would disable Skein features and drop their rules", {
      features: features.join(","),
      "delete-denials": deleteDenials.length,
    });
  } catch (error) {
    // etcd has no such method, and the snapshot is saved in any case.
    if (!(error instanceof EtcdError)) throw error;
  }
}

/**
 * Makes the member catch up with a linearizable read, so that its next snapshot has every
 * acknowledged write. Resolves with the error if it cannot, and otherwise with null.
 */
async function catchUp(io: Io, client: Client, timeoutMs: number): Promise<EtcdError | null> {
  try {
    await client.kv.range("skein", { countOnly: true, timeoutMs });
    return null;
  } catch (error) {
    if (!(error instanceof EtcdError)) throw error;
    // The only voter of a cluster says this when it has lost its directory.
    if (error.message.endsWith("its snapshot has every acknowledged write")) return null;
    if (error.code !== "NotSupportedForLearner") return error;
    log(io, "warn", "this member is a learner, and cannot confirm that its data is up to date");
    return null;
  }
}

async function save(invocation: Invocation, session: Session, path: string): Promise<void> {
  const { io, flags } = invocation;
  const { endpoints, timeoutMs } = session;
  const [endpoint] = endpoints;
  if (endpoint === undefined || endpoints.length !== 1) {
    const given = endpoints.join(" ");
    const text = "snapshot must be requested to one selected node, not multiple";
    throw new ToolError(EXIT_NOT_SAVED, `${text} [${given}]`);
  }
  const client = await session.client();
  const file = io.newFile(fromByteString(path));
  try {
    log(io, "info", "created temporary db file", { path: file.temporaryPath });
    const doubt = await catchUp(io, client, timeoutMs);
    const startMs = io.nowMs();
    log(io, "info", "fetching snapshot", { endpoint });
    // Unless the flag is given, a snapshot may take as long as it needs.
    const options = flags.changed("command-timeout") ? { timeoutMs } : {};
    const { bytes, version } = await receive(io, client, file, options);
    if (bytes % SNAPSHOT_UNIT_BYTES !== DIGEST_BYTES) {
      throw new ToolError(EXIT_NOT_SAVED, `sha256 checksum not found [bytes: ${bytes}]`);
    }
    file.finish();
    const took = goDuration(io.nowMs() - startMs);
    log(io, "info", "fetched snapshot", { endpoint, size: humanBytes(bytes), took });
    log(io, "info", "saved", { path: fromByteString(path) });
    await warnOfSettings(io, client, timeoutMs);
    io.out(`Snapshot saved at ${path}\n`);
    if (version !== "") io.out(`Server version ${toByteString(version)}\n`);
    if (doubt === null) return;
    throw new ToolError(
      EXIT_MAY_BE_STALE,
      "the snapshot is saved, but may be stale: the member could not confirm that it is up to " +
        `date (${errorText(doubt)}). If another member has a quorum, take the snapshot there`,
    );
  } finally {
    file.discard();
  }
}

function runSave(invocation: Invocation): Promise<number> {
  const { args } = invocation;
  const [path] = args;
  if (path === undefined || args.length !== 1) {
    throw new ToolError(Exit.badArgs, "snapshot save expects one argument <filename>");
  }
  return withSession(invocation, async (session) => {
    try {
      await save(invocation, session, path);
      return Exit.ok;
    } catch (error) {
      if (error instanceof ToolError) throw error;
      const text = error instanceof EtcdError ? errorText(error) : (error as Error).message;
      throw new ToolError(EXIT_NOT_SAVED, toByteString(text));
    }
  });
}

/** The `snapshot` commands. */
export const SNAPSHOT: Command = {
  name: "snapshot",
  summary: "Commands about snapshots",
  group: "Cluster maintenance commands",
  children: [
    {
      name: "save",
      args: "<filename>",
      summary: "Saves a member's database to a file",
      examples: ["skeinctl snapshot save backup.db"],
      run: runSave,
    },
    extension("restore", async () => (await import("./offline.ts")).SNAPSHOT_RESTORE),
    extension("status", async () => (await import("./offline.ts")).SNAPSHOT_STATUS),
  ],
};
