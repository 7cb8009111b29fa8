import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { replicaDirsOf } from "../../../storage/member-dirs.ts";
import { RecordType } from "../../../storage/wal/format.ts";
import { RecordReader } from "../../../storage/wal/record-reader.ts";
import { listSegments } from "../../../storage/wal/segments.ts";
import { decodeMetadata } from "../../../storage/wal/wal.ts";
import { type Command, type Invocation, textFlag } from "../invocation.ts";

/** Reads only the head of the newest WAL segment. It takes no lock, so the member may run. */
async function run({ flags, world: { disk, out } }: Invocation): Promise<number> {
  const dataDir = textFlag(flags, "data-dir");
  const { walDir } = replicaDirsOf(disk, { dataDir, walDir: `${dataDir}/member/wal` });
  const segment = listSegments(disk, walDir).at(-1);
  if (segment === undefined) throw new ToolError(Exit.error, `${walDir} has no log`);
  const path = `${walDir}/${segment.name}`;
  const file = disk.openSync(path, {});
  try {
    const reader = new RecordReader(disk, [{ path, file }]);
    while (reader.type !== RecordType.metadata) {
      if (!reader.next()) throw new ToolError(Exit.error, `${path} names no member`);
    }
    const { nodeId, clusterId } = decodeMetadata(reader.data);
    out(
      `${JSON.stringify({ memberId: nodeId.toString(16), clusterId: clusterId.toString(16) })}\n`,
    );
    return Exit.ok;
  } finally {
    disk.closeSync(file);
  }
}

/** The command `identity`. */
export const IDENTITY: Command = {
  name: "identity",
  summary: "Prints the member id and the cluster id of a data directory, as JSON",
  flags: [{ name: "data-dir", type: "string", fallback: ".", usage: "the data directory" }],
  argsMax: 0,
  run,
};
