/** A directory with everything that a command could harm, and the paths that lead there. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import { startMember } from "../../../src/embed/embedded-member.ts";
import { NodeDisk } from "../../../src/platform/node/disk.ts";
import { listSegments, lockSegment } from "../../../src/storage/wal/segments.ts";
import { waitFor } from "../../until.ts";

/** Each path that a command gets as its target, with the place that it names for the kernel. */
export const TARGETS: Readonly<Record<string, string>> = {
  new: "new",
  "a/b/c": "a/b/c",
  empty: "empty",
  stopped: "stopped",
  "link/../new": "far/new",
  "missing/../new": "new",
  "missing/..": "",
  "missing/../wal": "wal",
  "missing/../live": "live",
  "link/../../live": "live",
  "to-live": "live",
  "to-live/member/wal": "live/member/wal",
  "to-live/member/snap/db": "live/member/snap/db",
  "link/../../stopped/member/snap/x": "stopped/member/snap/x",
  "snap.db": "snap.db",
  "snap.db/x": "snap.db/x",
  "to-snap": "to-snap",
  dangling: "dangling",
  loop: "loop",
  fifo: "fifo",
};

const LINKS = {
  link: "far/deep",
  "to-live": "live",
  "to-snap": "snap.db",
  "new.part": "snap.db",
  dangling: "nowhere",
  loop: "loop",
};

/** Adds members and other files to `dir`. The caller adds `snap.db` and the backups. */
export async function fillTemplate(dir: string): Promise<void> {
  for (const [name, flags] of Object.entries({ stopped: {}, sharded: { shards: 2 } })) {
    await using member = await startMember({ dataDir: `${dir}/${name}`, flags });
    await waitFor("a put", () => member.client().kv.put("k", "v"));
  }
  fs.cpSync(`${dir}/stopped`, `${dir}/live`, { recursive: true });
  fs.cpSync(`${dir}/stopped/member/wal`, `${dir}/wal`, { recursive: true });
  for (const name of ["far/deep", "empty/lost+found", "tmp", "new.recovering"])
    fs.mkdirSync(`${dir}/${name}`, { recursive: true });
  fs.writeFileSync(`${dir}/key`, randomBytes(32).toString("base64"), { mode: 0o600 });
  for (const [name, target] of Object.entries(LINKS)) fs.symlinkSync(target, `${dir}/${name}`);
  execFileSync("mkfifo", [`${dir}/fifo`]);
}

/** A copy of the template. `live` has the locks of a running member, but its files stand still. */
export class Sandbox implements Disposable {
  readonly dir: string;
  readonly #locks = new DisposableStack();
  #before: Map<string, string>;

  constructor(template: string) {
    this.dir = fs.mkdtempSync(`${template}-`);
    const filter = (path: string): boolean => !path.endsWith("/fifo");
    fs.cpSync(template, this.dir, { recursive: true, verbatimSymlinks: true, filter });
    fs.linkSync(`${template}/fifo`, `${this.dir}/fifo`);
    const disk = new NodeDisk();
    const open = (path: string) =>
      this.#locks.adopt(disk.openSync(path, { write: true }), (file) => disk.closeSync(file));
    const member = `${this.dir}/live/member`;
    assert.ok(disk.tryLockSync(open(`${member}/snap/db`)));
    for (const { name } of listSegments(disk, `${member}/wal`))
      lockSegment(disk, open(`${member}/wal/${name}`), name);
    this.#before = this.#state("");
  }

  /** What has happened since the last call: `+path` is new, `-path` is gone, `~path` differs. */
  changes(): string[] {
    const before = this.#before;
    const after = this.#state("");
    this.#before = after;
    return [...new Set([...before.keys(), ...after.keys()])]
      .filter((path) => before.get(path) !== after.get(path))
      .map((path) => (before.has(path) ? (after.has(path) ? "~" : "-") : "+") + path);
  }

  /** Takes `changes` back, which is faster than a new copy. False unless all are new files. */
  undo(changes: readonly string[]): boolean {
    if (!changes.every((change) => change.startsWith("+"))) return false;
    for (const change of changes)
      fs.rmSync(`${this.dir}/${change.slice(1)}`, { recursive: true, force: true });
    this.changes();
    return true;
  }

  #state(below: string, state = new Map<string, string>()): Map<string, string> {
    for (const name of fs.readdirSync(`${this.dir}/${below}`).toSorted()) {
      const stat = fs.lstatSync(`${this.dir}/${below}${name}`, { bigint: true });
      const content = stat.isDirectory() ? "" : `${stat.size} ${stat.mtimeNs}`;
      state.set(below + name, `${stat.ino} ${stat.mode} ${content}`);
      if (stat.isDirectory()) this.#state(`${below}${name}/`, state);
    }
    return state;
  }

  [Symbol.dispose](): void {
    this.#locks.dispose();
    fs.rmSync(this.dir, { recursive: true, force: true });
  }
}
