import {
  type Backup,
  type Catalog,
  isBackupFile,
  manifestFile,
  randomId,
  retained,
} from "./catalog.ts";
import { DamagedBackupError, ifDamaged, isSealed } from "./envelope.ts";
import { recoverBackups, withUnlisted } from "./recovery.ts";
import { CATALOG, CATALOG_COPY, type Repository } from "./repository.ts";
import { BackupError, LOST_TARGET_REMEDY, type Target, TargetError } from "./target.ts";

/** How often flushes rewrite the catalog. A bucket may limit the versions of an object. */
const WRITE_INTERVAL_MS = 180_000;

type OnDamage = (name: string) => void;

/**
 * Keeps a target's catalog, and deletes what it no longer lists. The process that opened the target
 * last owns it; an earlier one notices that at its next flush.
 */
export class CatalogWriter {
  readonly id = randomId();
  /** What the next `save` writes. Recorders update these objects. */
  backups: Backup[] = [];
  /** The newest backup as a reader finds it; null if there is none. */
  saved: Backup | null = null;
  /** The id of the backup whose snapshot is being stored, or null. `prune` leaves it alone. */
  begunId: string | null = null;
  /** True if `open` found no usable catalog, and made one from the other files. */
  isRebuilt = false;
  readonly #repository: Repository;
  /** The ids of the folders whose deletion has been interrupted, or has yet to end. */
  readonly #dropped = new Set<string>();
  /** When both catalogs were last written; monotonic. */
  #writtenMs = Number.NEGATIVE_INFINITY;
  #queue: Promise<unknown> = Promise.resolve();

  private constructor(repository: Repository) {
    this.#repository = repository;
  }

  /**
   * Takes over the target. If that is full, it first deletes what `prune(sinceMs)` would.
   * @throws BackupError
   */
  static async open(repository: Repository, sinceMs = 0): Promise<CatalogWriter> {
    await repository.target.prepare();
    const writer = new CatalogWriter(repository);
    try {
      writer.backups = await withUnlisted(
        repository,
        (await repository.readCatalog())?.backups ?? [],
      );
    } catch (error) {
      if (!(error instanceof DamagedBackupError)) throw error;
      writer.backups = await recoverBackups(repository);
      writer.isRebuilt = true;
    }
    if (writer.backups.length === 0) await refuseForeignCatalog(repository.target);
    for (const id of await repository.backupFolders()) {
      if (!writer.backups.some((each) => each.id === id)) writer.#dropped.add(id);
    }
    writer.saved = writer.backups.at(-1) ?? null;
    if (!(await writer.#tryWrite())) await writer.#delete(await writer.#unwanted(sinceMs));
    return writer;
  }

  /** @throws TargetError; BackupError if another process has taken over. */
  save(): Promise<void> {
    return this.#inTurn(() => this.#checkOwner().then(() => this.#write()));
  }

  /**
   * Call after storing a file of changes, which readers find by listing. Checks that the target is
   * still ours, and writes the catalog only if that is due. @throws as `save`.
   */
  confirm(): Promise<void> {
    return this.#inTurn(async () => {
      await this.#checkOwner();
      const newest = this.backups.at(-1) ?? null;
      const isDue = performance.now() - this.#writtenMs >= WRITE_INTERVAL_MS;
      if (isDue || newest?.id !== this.saved?.id) await this.#write();
      else this.saved = structuredClone(newest);
    });
  }

  /**
   * Deletes the backups that no time from `sinceMs` on needs, and unfinished ones. It needs no free
   * space. Resolves with their ids. `onDamage` gets the missing or damaged files that it finds.
   * @throws as `save`.
   */
  async prune(sinceMs: number, onDamage?: OnDamage): Promise<string[]> {
    const ids = await this.#unwanted(sinceMs, onDamage);
    if (ids.length === 0) return ids;
    await this.#checkOwner();
    await this.#delete(ids);
    return ids;
  }

  /** The ids of expired and unfinished backups, and of those whose folder someone has deleted. */
  async #unwanted(sinceMs: number, onDamage: OnDamage = () => {}): Promise<string[]> {
    const { saved } = this;
    const durable = this.backups.slice(0, this.backups.findIndex(({ id }) => id === saved?.id) + 1);
    const folders = await this.#repository.backupFolders();
    const isUnlisted = (id: string): boolean =>
      id !== this.begunId && !this.backups.some((each) => each.id === id);
    const { target } = this.#repository;
    const unfinished: string[] = [];
    for (const id of folders.filter(isUnlisted)) {
      // A folder with a manifest was put back by someone. The next `open` lists it.
      const manifest = await target.get(manifestFile({ id }));
      if (manifest !== null && !this.#dropped.has(id)) continue;
      // Another program may name its folders by a time and a hash too.
      if ((await target.files(id, { includesEmpty: true })).every(isBackupFile))
        unfinished.push(id);
    }
    // All folders seem to be deleted while a mount is gone.
    if (saved === null || !folders.includes(saved.id)) return unfinished;
    // A backup expires only in favour of a later one that the saved catalog lists, with all files.
    const present = durable.filter(({ id }) => folders.includes(id));
    const whole = new Set(present);
    for (const each of present.filter(({ start }) => start.completeMs <= sinceMs)) {
      const [missing] = await this.#repository.missingFiles(each);
      if (missing === undefined) continue;
      whole.delete(each);
      onDamage(missing);
    }
    const kept = await this.#kept(present, whole, sinceMs, onDamage);
    return [...durable.filter((each) => !kept.includes(each)).map(({ id }) => id), ...unfinished];
  }

  /** Reads the snapshot of each backup that would displace others, which stay if it is damaged. */
  async #kept(
    present: Backup[],
    whole: Set<Backup>,
    sinceMs: number,
    onDamage: OnDamage,
  ): Promise<Backup[]> {
    const lists = [present, [...whole]];
    const kept = lists.flatMap((list) => retained(list, sinceMs));
    const displacing = lists.flatMap((list) =>
      list.filter((each, at) => at > 0 && kept.includes(each) && !kept.includes(list[at - 1]!)),
    );
    for (const each of new Set(displacing)) {
      const damaged = await this.#repository.damagedBase(each);
      if (damaged === null) continue;
      onDamage(damaged);
      whole.delete(each);
      const others = present.filter((other) => other !== each);
      return [...kept, ...(await this.#kept(others, whole, sinceMs, onDamage))];
    }
    return kept;
  }

  /** Drops the backups from both catalogs before it deletes their files, if the target allows. */
  async #delete(ids: readonly string[]): Promise<void> {
    this.backups = this.backups.filter(({ id }) => !ids.includes(id));
    for (const id of ids) this.#dropped.add(id);
    const isDropped = await this.#inTurn(() => this.#tryWrite());
    for (const id of ids) {
      await this.#repository.target.removeFolder(id);
      this.#dropped.delete(id);
    }
    if (!isDropped) await this.#inTurn(() => this.#write());
  }

  /** Writes the catalog and its copy. Resolves with false if the target refuses. */
  async #tryWrite(): Promise<boolean> {
    try {
      await this.#write();
      return true;
    } catch (error) {
      if (error instanceof TargetError) return false;
      throw error;
    }
  }

  /** Runs the writes of the catalog one after another. */
  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    const done = this.#queue.then(work);
    this.#queue = done.catch(() => {});
    return done;
  }

  async #checkOwner(): Promise<void> {
    const { location } = this.#repository.target;
    const content = await this.#repository.read(CATALOG).catch(async (error: unknown) => {
      if (!(error instanceof DamagedBackupError)) throw error;
      this.#writtenMs = Number.NEGATIVE_INFINITY;
      const copy = await this.#copyIfIntact();
      if (copy !== null) return copy;
      // The other files may be gone too, so a new catalog could promise too much.
      throw new TargetError(`${location}: ${error.message}; ${LOST_TARGET_REMEDY}`);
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
    this.#writtenMs = Number.NEGATIVE_INFINITY;
    await this.#repository.write(CATALOG, content);
    this.saved = newest;
    await this.#repository.write(CATALOG_COPY, content);
    this.#writtenMs = performance.now();
  }
}

/** Without backups, only its format shows that a catalog is ours. @throws BackupError */
async function refuseForeignCatalog(target: Target): Promise<void> {
  for (const name of [CATALOG, CATALOG_COPY]) {
    const file = await target.get(name);
    if (file === null || isSealed(file)) continue;
    throw new BackupError(
      `${target.location} has a file ${name} that skein backup did not write, and would replace; ` +
        "move it away, or give --to an empty directory",
    );
  }
}
