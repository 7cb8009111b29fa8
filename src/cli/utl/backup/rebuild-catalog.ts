import { CatalogWriter } from "../../../programs/backup/catalog-writer.ts";
import { DamagedBackupError } from "../../../programs/backup/envelope.ts";
import { BackupError } from "../../../programs/backup/target.ts";
import { Exit } from "../../../base/terminal/exit.ts";
import type { Command, Invocation } from "../invocation.ts";
import { refuseRootForOtherOwner } from "../other-owner.ts";
import { openFrom, SOURCE_FLAGS } from "./source.ts";

async function run({ flags, world }: Invocation): Promise<number> {
  const repository = await openFrom({ flags, world });
  const { location } = repository.target;
  try {
    const problem = (await repository.readCatalog()) === null ? "no backup" : "an intact catalog";
    throw new BackupError(`${location} has ${problem}; nothing was changed`);
  } catch (error) {
    if (!(error instanceof DamagedBackupError)) throw error;
  }
  refuseRootForOtherOwner(() => [location]);
  const { backups } = await CatalogWriter.open(repository);
  world.out(
    `Rebuilt the catalog. Backups in it: ${backups.length}. Check them with backup verify.\n`,
  );
  return Exit.ok;
}

/** The command `backup rebuild-catalog`. */
export const REBUILD_CATALOG: Command = {
  name: "rebuild-catalog",
  args: "--from <target>",
  summary: "Replaces a missing or damaged catalog, from the files of the backups",
  flags: SOURCE_FLAGS.filter(({ name }) => name !== "backup"),
  required: ["from"],
  argCount: 0,
  run,
};
