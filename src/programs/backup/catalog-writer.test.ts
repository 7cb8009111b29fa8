import assert from "node:assert/strict";
import { test } from "node:test";
import { type Backup, changesFile, manifestFile, snapshotFile } from "./catalog.ts";
import { CatalogWriter } from "./catalog-writer.ts";
import {
  CATALOG,
  CATALOG_COPY,
  decodeBatches,
  encodeBatch,
  encodeState,
  Repository,
} from "./repository.ts";
import { type Target, TargetError } from "./target.ts";
import { backupOf, pointAt } from "./testing/backups.ts";

/** A target in memory that lists backups from the times 10, 20 and 30. */
async function stored() {
  const files = new Map<string, Uint8Array>();
  const disk = { isFull: false, operations: [] as string[] };
  const target: Target = {
    location: "memory",
    prepare: async () => {},
    get: async (name) => files.get(name) ?? null,
    async put(name, bytes) {
      if (disk.isFull) throw new TargetError("full");
      disk.operations.push(name);
      files.set(name, bytes);
    },
    folders: async () =>
      [...new Set([...files.keys()].map((name) => name.split("/")[0]!))].reverse(),
    files: async (folder) => [...files.keys()].filter((name) => name.startsWith(`${folder}/`)),
    async removeFolder(folder) {
      disk.operations.push("remove");
      disk.isFull = false;
      for (const name of await target.files(folder)) files.delete(name);
    },
  };
  const repository = new Repository(target, null);
  const add = async (at: number): Promise<Backup> => {
    const backup = backupOf(at, at);
    await repository.write(snapshotFile(backup, 1), Uint8Array.of(1));
    await repository.write(manifestFile(backup), Buffer.from(JSON.stringify(backup)));
    return backup;
  };
  const writer = await CatalogWriter.open(repository);
  const a = await add(10);
  const b = await add(20);
  const c = await add(30);
  writer.backups.push(a, b, c);
  await writer.save();
  disk.operations = [];
  const listed = async () =>
    (await repository.readCatalog())!.backups.map(({ start }) => start.index);
  return { files, disk, target, repository, writer, add, listed, a, b, c };
}

function changesOf(indexes: readonly number[], isLive = false): Buffer {
  const entries = indexes.map((index) => ({ type: 0, term: 1, index, data: Uint8Array.of(1) }));
  const at = indexes.at(-1) ?? 0;
  return encodeBatch({ entries, effects: [], revision: at, timeMs: at, completeMs: at, isLive });
}

test("a stored batch tells whether it was live", () => {
  const content = Buffer.concat([changesOf([1], true), changesOf([2])]);
  assert.deepEqual(
    [...decodeBatches(content)].map(({ isLive }) => isLive),
    [true, false],
  );
});

test("a backup leaves both catalogs before its files go, unless the target is full", async () => {
  const { disk, repository, writer, listed, a } = await stored();
  assert.deepEqual(await writer.prune(19), []);
  assert.deepEqual(await writer.prune(20), [a.id]);
  assert.deepEqual(disk.operations.splice(0), [CATALOG, CATALOG_COPY, "remove"]);
  await writer.confirm();
  assert.deepEqual(disk.operations.splice(0), []);
  assert.ok(!(await CatalogWriter.open(repository, 30)).isRebuilt);
  assert.deepEqual(await listed(), [20, 30]);
  disk.isFull = true;
  disk.operations = [];
  await CatalogWriter.open(repository, 30);
  assert.deepEqual(await listed(), [30]);
  assert.deepEqual(disk.operations, ["remove", CATALOG, CATALOG_COPY]);
});

test("a backup expires only in favour of a whole, saved one that continues it", async () => {
  for (const fault of ["file", "damage", "history", "unsaved"]) {
    const { files, writer, add, a, b, c } = await stored();
    if (fault === "file") files.delete(snapshotFile(c, 1));
    if (fault === "damage") files.set(snapshotFile(c, 1), Uint8Array.of(1));
    if (fault === "history") c.chain = c.id;
    if (fault === "unsaved") writer.backups.push(await add(30));
    assert.deepEqual(await writer.prune(30), fault === "unsaved" ? [a.id, b.id] : [a.id]);
  }
});

test("a deleted folder is dropped from the catalog, unless the newest one is gone", async () => {
  const { target, writer, b, c } = await stored();
  await target.removeFolder(b.id);
  assert.deepEqual(await writer.prune(20), [b.id]);
  await target.removeFolder(c.id);
  assert.deepEqual(await writer.prune(99), []);
});

test("an unfinished backup is deleted, but not the current one or a foreign folder", async () => {
  const { files, repository, writer, add } = await stored();
  const { id } = await add(40);
  files.delete(manifestFile({ id }));
  writer.begunId = (await add(50)).id;
  files.set(
    `${changesFile(backupOf(40, 40, { id }), "0a1b2c3d", 1)}.0a1b2c3d.tmp`,
    Uint8Array.of(1),
  );
  for (const name of ["photos", `${id}.old`, `old-${id}`, "20270105T134155Z-6fcf9dfb"])
    files.set(`${name}/a`, Uint8Array.of(1));
  assert.deepEqual(await writer.prune(0), [id]);
  assert.deepEqual(await (await CatalogWriter.open(repository)).prune(0), [], "after a restart");
});

test("a backup that is put back is left alone, also while its files still arrive", async () => {
  const { files, writer, a, b } = await stored();
  const archive = [...files].filter(([name]) => name.startsWith(a.id) || name.startsWith(b.id));
  assert.deepEqual(await writer.prune(30), [a.id, b.id]);
  for (const [name, bytes] of archive) files.set(name, bytes);
  files.delete(snapshotFile(b, 1));
  assert.deepEqual(await writer.prune(0), []);
  assert.deepEqual(await writer.prune(30), []);
});

test("an interrupted deletion is finished, by the same process or by the next", async () => {
  for (const isRestarted of [false, true]) {
    const { files, target, repository, writer, a } = await stored();
    const removeFolder = target.removeFolder.bind(target);
    target.removeFolder = () => Promise.reject(new TargetError("down"));
    await assert.rejects(writer.prune(20), TargetError);
    files.delete(snapshotFile(a, 1));
    target.removeFolder = removeFolder;
    const next = isRestarted ? await CatalogWriter.open(repository) : writer;
    assert.deepEqual(await next.prune(0), [a.id]);
  }
});

test("a process neither saves nor deletes after another has taken over", async () => {
  const { files, repository, writer } = await stored();
  await CatalogWriter.open(repository);
  await assert.rejects(writer.prune(99), /another skein backup/);
  await assert.rejects(writer.confirm(), /another skein backup/);
  files.delete(CATALOG);
  await assert.rejects(writer.save(), /another skein backup/);
});

test("a lost catalog is rewritten only if its copy and the newest backup are intact", async () => {
  for (const lost of ["nothing", "copy", "file"]) {
    const { files, writer, c } = await stored();
    files.delete(CATALOG);
    if (lost === "nothing") await writer.save();
    else {
      files.delete(lost === "copy" ? CATALOG_COPY : snapshotFile(c, 1));
      await assert.rejects(writer.save(), /restart skein backup/);
    }
    assert.equal(files.has(CATALOG), lost === "nothing");
  }
});

test("a start lists the whole backups that an older catalog lacks", async () => {
  const { files, repository, add, listed } = await stored();
  for (const at of [5, 25, 40]) await add(at);
  files.delete(snapshotFile(await add(50), 1));
  files.delete(manifestFile(await add(60)));
  assert.equal((await CatalogWriter.open(repository)).saved!.start.index, 40);
  assert.deepEqual(await listed(), [5, 10, 20, 25, 30, 40]);
  files.set(manifestFile(await add(70)), Uint8Array.of(1));
  await assert.rejects(CatalogWriter.open(repository), /out of the target/);
});

test("a catalog is rebuilt from the copy or the manifests, and never from nothing", async () => {
  const { files, repository, listed, a, b, c } = await stored();
  for (const lost of [[CATALOG_COPY], [a, b, c].map(manifestFile)]) {
    for (const name of [CATALOG, ...lost]) files.delete(name);
    assert.ok((await CatalogWriter.open(repository)).isRebuilt);
    assert.deepEqual(await listed(), [10, 20, 30]);
  }
  for (const name of [CATALOG, CATALOG_COPY]) files.delete(name);
  await assert.rejects(CatalogWriter.open(repository), /all manifests are lost/);
});

test("a rebuilt backup has the longest chain of files without a gap", async () => {
  // Each step adds files to those before: run, number and entries. Without entries it is damaged.
  const steps: [[string, number, number[]?][], string, number][] = [
    [[["zz", 1, [50]]], "", 30],
    [
      [
        ["bb", 1, [33, 34]],
        ["aa", 1, [31, 32]],
        ["aa", 2, [33]],
      ],
      "aa1 bb1",
      34,
    ],
    [
      [
        ["bb", 2, []],
        ["bb", 3, [35, 36, 37]],
        ["bb", 5, [39]],
        ["cc", 1, [35]],
      ],
      "aa1 bb3",
      37,
    ],
    [[["bb", 4]], "aa1 bb3", 37],
  ];
  const { files, repository, c } = await stored();
  for (const [added, expected, index] of steps) {
    for (const [run, number, indexes] of added) {
      const name = changesFile(c, run, number);
      if (indexes === undefined) files.set(name, Uint8Array.of(1));
      else await repository.write(name, Buffer.concat([changesOf(indexes), changesOf([])]));
    }
    files.delete(CATALOG);
    const { runs, end } = (await CatalogWriter.open(repository)).saved!;
    assert.equal(runs.map((run) => run.id + run.files).join(" "), expected);
    assert.partialDeepStrictEqual(end, { index, revision: index, completeMs: index });
  }
});

test("a file that cannot be read now counts as neither damaged nor missing", async () => {
  for (const part of ["manifest", "changes"]) {
    const { files, target, repository, c } = await stored();
    await repository.write(changesFile(c, "aa", 1), changesOf([31]));
    for (const name of [CATALOG, CATALOG_COPY]) files.delete(name);
    const read = repository.read.bind(repository);
    repository.read = (name) =>
      name.includes(part) ? Promise.reject(new TargetError(target.location)) : read(name);
    await assert.rejects(CatalogWriter.open(repository), TargetError);
  }
});

test("an unsaved first backup is kept, and is saved even if the catalog is lost", async () => {
  const { files, repository, add, listed } = await stored();
  files.clear();
  const writer = await CatalogWriter.open(repository);
  writer.backups.push(await add(10));
  assert.deepEqual(await writer.prune(99), []);
  files.delete(CATALOG);
  await writer.save();
  assert.deepEqual(await listed(), [10]);
});

test("a catalog from before format version 1 is refused", async () => {
  const { repository, writer, a } = await stored();
  Object.assign(a, { hasChanges: false });
  await writer.save();
  await assert.rejects(repository.readCatalog(), /from before Skein 0\.1\.0/);
});

test("a backup that lacks changes is not displaced by one with a damaged snapshot", async () => {
  const { files, writer, a, b, c } = await stored();
  b.runs.push({ id: "lost", files: 1 });
  files.set(snapshotFile(c, 1), Uint8Array.of(1));
  assert.deepEqual(await writer.prune(30), []);
  assert.deepEqual(writer.backups, [a, b, c]);
});

test("a snapshot of etcd displaces nothing if its first changes are damaged", async () => {
  const { files, repository, writer, a, b, c } = await stored();
  Object.assign(c, { isWatched: true, runs: [{ id: "aa", files: 2 }] });
  const state = encodeState({ end: c.start, hashes: [], storedBytes: 0 });
  const first = changesFile(c, "aa", 1);
  for (const name of [first, changesFile(c, "aa", 2)]) files.set(name, Uint8Array.of(1));
  const damaged: string[] = [];
  assert.deepEqual(await writer.prune(30, (name) => damaged.push(name)), [a.id]);
  assert.deepEqual(damaged, [first]);
  await repository.write(first, Buffer.concat([changesOf([30]), state]));
  assert.deepEqual(await writer.prune(30), [b.id]);
});

test("flushes write both catalogs every three minutes", async (t) => {
  const { disk, writer } = await stored();
  const startMs = performance.now();
  const now = t.mock.method(performance, "now");
  for (let elapsedMs = 0; elapsedMs < 360_000; elapsedMs += 2000) {
    now.mock.mockImplementation(() => startMs + elapsedMs);
    await writer.confirm();
  }
  now.mock.restore();
  assert.deepEqual(disk.operations, [CATALOG, CATALOG_COPY]);
});

test("a reader adds the writer's later files, and counts a hole or a damaged one", async () => {
  const { files, repository, writer, b, c } = await stored();
  const store = (backup: Backup, runId: string, number: number, index: number) => {
    const state = encodeState({ end: pointAt(index), hashes: [], storedBytes: 0 });
    const content = Buffer.concat([changesOf([index]), state]);
    return repository.write(changesFile(backup, runId, number), content);
  };
  const read = async (at = -1) => (await repository.readCatalog())!.backups.at(at)!;
  await store(b, writer.id, 1, 21);
  await store(c, "fenced", 9, 99);
  for (const number of [1, 2, 3]) await store(c, writer.id, number, 30 + number);
  assert.deepEqual((await read(-2)).end, pointAt(21));
  assert.deepEqual((await read()).end, pointAt(33));
  assert.deepEqual(await repository.missingFiles(await read()), []);

  files.delete(changesFile(c, writer.id, 2));
  assert.deepEqual(await repository.missingFiles(await read()), [changesFile(c, writer.id, 2)]);
  files.set(changesFile(c, writer.id, 3), Uint8Array.of(1));
  assert.deepEqual((await read()).runs, [{ id: writer.id, files: 3 }]);
  assert.deepEqual((await read()).end, pointAt(31));
  assert.deepEqual((await CatalogWriter.open(repository)).saved, await read(), "after a restart");
});

test("a file that an earlier release stored just before a crash stays unlisted", async () => {
  const { repository, writer, c } = await stored();
  await repository.write(changesFile(c, writer.id, 1), changesOf([31]));
  assert.deepEqual((await repository.readCatalog())!.backups.at(-1), c);
});
