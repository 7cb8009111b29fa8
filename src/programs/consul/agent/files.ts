// The files of an agent: its instances in `--data-dir`, and the definitions in `--config-dir`.

import { hash } from "node:crypto";
import fs from "node:fs/promises";
import path from "node:path";
import { exactFileText, hasExtension } from "../../../base/node/text-file.ts";
import { syncDirectoryInPool } from "../../../platform/node/disk/posix.ts";
import { type Definitions, parseDefinitions } from "../local/config.ts";
import { SAVED_INSTANCE, type SavedInstance } from "../local/records.ts";
import { nodeKey } from "../store/tables.ts";

/** Has the node's name. It is written last, so it shows that no instance is missing. */
const NODE_FILE = "node-name";
const INSTANCE_FILE = /^instance-[\da-f]{64}\.json$/;
/** The headers of a check may be secret. */
const FILE_MODE = 0o600;

const fileOf = (id: string): string => `instance-${hash("sha256", id)}.json`;

/** Reads the definitions in these directories, each in the order of its names. @throws Error */
export async function readDefinitions(dirs: readonly string[]): Promise<Definitions> {
  const files = new Map<string, string>();
  for (const dir of dirs) {
    const names = (await fs.readdir(dir)).filter(
      (name) => hasExtension(name, ".json") || hasExtension(name, ".hcl"),
    );
    for (const file of names.sort().map((name) => path.join(dir, name)))
      if ((await fs.stat(file)).isFile())
        files.set(file, exactFileText(await fs.readFile(file), file));
  }
  return parseDefinitions(files);
}

/** An existing directory with one file for each instance. One process at a time may use it. */
export class AgentDirectory {
  readonly #dir: string;
  readonly #node: string;
  #isComplete = false;

  constructor(dir: string, node: string) {
    this.#dir = dir;
    this.#node = node;
  }

  /** Null if no agent has saved its state here. @throws Error for foreign or damaged files. */
  async load(): Promise<SavedInstance[] | null> {
    const names = await fs.readdir(this.#dir);
    const files = names
      .filter((name) => INSTANCE_FILE.test(name))
      .map((name) => path.join(this.#dir, name));
    this.#isComplete = names.includes(NODE_FILE);
    if (!this.#isComplete) {
      // An agent has crashed while it copied the catalog, before it acknowledged any change.
      for (const file of files) await fs.rm(file);
      return null;
    }
    const node = (await fs.readFile(path.join(this.#dir, NODE_FILE), "utf8")).replace(/\n$/, "");
    if (nodeKey(node) !== nodeKey(this.#node)) {
      throw new Error(
        `${this.#dir} belongs to the node "${node}"; set that --node, or use another directory`,
      );
    }
    const instances: SavedInstance[] = [];
    for (const file of files) instances.push(this.#decode(file, await fs.readFile(file, "utf8")));
    return instances;
  }

  /** Makes these instances durable. Calls must not overlap. @throws Error */
  async save(instances: readonly SavedInstance[]): Promise<void> {
    if (instances.length === 0 && this.#isComplete) return;
    for (const instance of instances) {
      const name = fileOf(instance.ID);
      if (instance.Service || instance.Checks.length > 0)
        await this.#replace(name, JSON.stringify(instance));
      else await fs.rm(path.join(this.#dir, name), { force: true });
    }
    await syncDirectoryInPool(this.#dir);
    if (this.#isComplete) return;
    await this.#replace(NODE_FILE, this.#node);
    await syncDirectoryInPool(this.#dir);
    this.#isComplete = true;
  }

  #decode(file: string, json: string): SavedInstance {
    try {
      const instance = SAVED_INSTANCE(JSON.parse(json), "the file");
      const { ID, Service, Checks } = instance;
      const isOwn = ({ Node }: { Node: string }): boolean => nodeKey(Node) === nodeKey(this.#node);
      const isValid =
        path.basename(file) === fileOf(ID) &&
        (Service ? Service.ID === ID && isOwn(Service) : ID === "") &&
        Checks.every(({ Check }) => Check.ServiceID === ID && isOwn(Check));
      if (!isValid) throw new Error("it describes another instance");
      return instance;
    } catch (cause) {
      const remedy =
        "move the whole directory aside, and the agent takes its instances from the catalog";
      throw new Error(`${file} is damaged: ${(cause as Error).message}; ${remedy}`, { cause });
    }
  }

  async #replace(name: string, text: string): Promise<void> {
    const temporary = path.join(this.#dir, "next.tmp");
    await fs.writeFile(temporary, `${text}\n`, { mode: FILE_MODE, flush: true });
    await fs.rename(temporary, path.join(this.#dir, name));
  }
}
