import { type Backup, type Catalog, randomId, retained } from "./catalog.ts";
import { DamagedFileError, ifDamaged } from "./envelope.ts";
import { recoverBackups } from "./recovery.ts";
import { CATALOG, CATALOG_COPY, type Repository } from "./repository.ts";
import { BackupError, TargetError } from "./target.ts";

/** How old the catalog's copy may get. */
const COPY_INTERVAL_MS = 60_000;

/**
 * Keeps a target's catalog, and deletes what it no longer lists. The process that opened the target
 * last owns it; an earlier one notices that before its next write of the catalog.
 */
export class CatalogWriter {
  readonly id = randomId();
  /** What the next `save` writes. Recorders update these objects. */
  backups: Backup[] = [];
  /** The newest backup as it was last saved; null if there is none. */
  saved: Backup | null = null;
  /** True if `open` found no usable catalog, and made one from the other files. */
  isRebuilt = false;
  readonly #repository: Repository;
  #copiedMs = Number.NEGATIVE_INFINITY;
  #queue: Promise<unknown> = Promise.resolve();

  private constructor(repository: Repository) {
    this.#repository = repository;
  }

  /** Takes over the target. @throws BackupError */
  static async open(repository: Repository): Promise<CatalogWriter> {
    await repository.target.prepare();
    const writer = new CatalogWriter(repository);
    try {
      writer.backups = [...((await repository.readCatalog())?.backups ?? [])];
    } catch (error) {
      if (!(error instanceof DamagedFileError)) throw error;
      writer.backups = await recoverBackups(repository);
      writer.isRebuilt = true;
    }
    await writer.#write();
    return writer;
  }

  /** @throws TargetError; BackupError if another process has taken over. */
  save(): Promise<void> {
    const saving = this.#queue.then(() => this.#checkOwner()).then(() => this.#write());
    this.#queue = saving.catch(() => {});
    return saving;
  }

  /**
   * Deletes the backups that no time from `sinceMs` on needs, and unfinished ones. Do not call it
   * while a snapshot is being stored. Resolves with their ids. @throws as `save`.
   */
  async prune(sinceMs: number): Promise<string[]> {
    const folders = await this.#repository.backupFolders();
    // The last backup of an earlier history stays until an operator deletes its folder.
    const { history } = this.backups.at(-1) ?? {};
    const isWanted = (each: Backup): boolean =>
      each.history === history || folders.includes(each.id);
    // The list is empty while a mount is gone, and then this fails.
    await this.save();
    this.backups = retained(this.backups, sinceMs).filter(isWanted);
    // Neither catalog may list a file that is deleted.
    await this.#queue;
    this.#copiedMs = Number.NEGATIVE_INFINITY;
    await this.save();
    const kept = new Set(this.backups.map(({ id }) => id));
    const unused = folders.filter((id) => !kept.has(id));
    for (const id of unused) await this.#repository.target.removeFolder(id);
    return unused;
  }

  async #checkOwner(): Promise<void> {
    const { location } = this.#repository.target;
    const content = await this.#repository.read(CATALOG).catch(async (error: unknown) => {
      if (!(error instanceof DamagedFileError)) throw error;
      const copy = await this.#copyIfIntact();
      if (copy !== null) return copy;
      // The other files may be gone too, so a new catalog could promise too much.
      throw new TargetError(`${location}: ${error.message}; if that lasts, restart skein backup`);
    });
    if ((JSON.parse(content.toString()) as Catalog).writer === this.id) return;
    throw new BackupError(`another skein backup now writes to ${location}; run one per target`);
  }

  /** The catalog's copy, unless that or a file of the newest backup is lost too. */
  async #copyIfIntact(): Promise<Buffer | null> {
    const repository = this.#repository;
    if (this.saved !== null && (await repository.missingFiles(this.saved)).length > 0) return null;
    return repository.read(CATALOG_COPY).catch(ifDamaged);
  }

  async #write(): Promise<void> {
    const newest = structuredClone(this.backups.at(-1) ?? null);
    const catalog: Catalog = { writer: this.id, backups: this.backups };
    const content = Buffer.from(JSON.stringify(catalog));
    const nowMs = performance.now();
    const isCopyDue = nowMs - this.#copiedMs >= COPY_INTERVAL_MS;
    await this.#repository.write(CATALOG, content);
    this.saved = newest;
    if (!isCopyDue) return;
    await this.#repository.write(CATALOG_COPY, content);
    this.#copiedMs = nowMs;
  }
}
