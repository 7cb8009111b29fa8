/** The life of a cluster (test/integration/cluster-life/story.ts), with a box for each host. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import path from "node:path";
import { type Address, type Name, type Site } from "../../integration/cluster-life/story.ts";
import { tellStory } from "../../integration/cluster-life/story.ts";
import { ROOT } from "../../integration/program.ts";
import type { Box } from "../machines/box.ts";
import { Guide, replaced, type Replacements } from "../machines/guide.ts";
import type { Lan } from "../machines/lan.ts";
import { assertConfined, installSkein, scenariosOf, startServer } from "./server.ts";

type Boxes = Readonly<Record<Name | "admin", Box>>;

const GUIDES = ["cluster-setup", "backup-restore"].map((name) => `docs/guides/${name}.md`);

/** Asserts that a guide shows this command, in a block or in its prose, and adapts it. */
function documented(command: string, replacements: Replacements = {}): string {
  const text = GUIDES.map((page) => readFileSync(path.join(ROOT, page), "utf8")).join("");
  const isShown = text.includes(`${command}\n`) || text.includes(`\`${command}\``);
  assert.ok(isShown, `neither of ${GUIDES.join(" and ")} shows: ${command}`);
  return replaced(command, replacements);
}

class Machines implements Site {
  readonly root: string;
  readonly home: string;
  readonly backups = "/var/lib/skein-backup";
  readonly #boxes: Boxes;

  constructor(boxes: Boxes) {
    this.#boxes = boxes;
    this.root = boxes.admin.root;
    this.home = path.join(this.root, "root");
  }

  addressOf(name: Name): Address {
    return { host: this.#boxes[name].address, clientPort: 2379, peerPort: 2380 };
  }

  admin(command: string, replacements?: Replacements): Promise<string> {
    const setup = documented("export ETCDCTL_FOLDER=$PWD/prod/admin");
    return this.#boxes.admin.run(`${setup}\n${documented(command, replacements)}`);
  }

  async install(name: Name): Promise<void> {
    await this.#copy(`prod/${name}`, name);
    await this.#boxes[name].run(documented("sudo sh a/install.sh", { "a/": `${name}/` }));
  }

  async installBackup(): Promise<void> {
    await this.#boxes.admin.run(`cd prod\n${documented("sudo sh backup/install.sh")}`);
    await assertConfined(this.#boxes.admin, "skein-backup");
  }

  async overwrite(folder: Name | "backup", file: string): Promise<void> {
    const input = await this.#boxes.admin.run(`base64 prod/${folder}/${file}`);
    const box = this.#boxes[folder === "backup" ? "admin" : folder];
    const installed = folder === "backup" ? "/etc/skein-backup" : "/etc/skein";
    // Like scp, this keeps the owner of the file.
    await box.run(`base64 -d > ${installed}/${file}`, { input });
  }

  async destroy(name: Name): Promise<void> {
    await this.#boxes[name].destroy();
  }

  async applyRestore(name: Name): Promise<void> {
    const box = this.#boxes[name];
    await box.powerOn();
    await installSkein(box);
    await this.#copy(`prod/${name}`, name);
    await this.#copy("prod.restore", name);
    await box.run(documented("sh a/install.sh --no-start", { "a/": `${name}/` }));
    await box.run(new Guide("docs/guides/backup-restore.md").commands("restore-a-cluster/2"));
  }

  async start(name: Name): Promise<void> {
    await this.#boxes[name].run(documented("systemctl start skein"));
    await assertConfined(this.#boxes[name], "skein");
  }

  /** Stands for `scp -r FILE HOST:`, since the boxes have no SSH. */
  async #copy(file: string, to: Name): Promise<void> {
    const tar = `tar -C ${path.dirname(file)} -c ${path.basename(file)} | base64`;
    await this.#boxes[to].run("base64 -d | tar -x", { input: await this.#boxes.admin.run(tar) });
  }
}

/** The guide's target is such a directory, which the unit cannot see. */
async function refuseHome(box: Box): Promise<void> {
  await box.run(`skeinutl init trial a=${box.address} --backup-to $PWD/backups`);
  const { code, output } = await box.outcomeOf("sh trial/backup/install.sh");
  assert.match(output, /^Error: the unit cannot use \/root\/backups, because/u);
  assert.equal(code, 1);
  await box.run("test ! -e backups\ntest ! -e /etc/skein-backup");
}

/** Runs the scenarios whose names begin with `life`. */
export async function lifeScenarios(lan: Lan): Promise<void> {
  if (!lan.selects("life")) return;
  const names = ["admin", "a", "b", "c", "d"];
  const boxes = await Promise.all(names.map((name) => startServer(lan, `life-${name}`)));
  const machines = new Machines(
    Object.fromEntries(names.map((name, at) => [name, boxes[at]])) as Boxes,
  );
  const scenario = scenariosOf(lan, "life", boxes);
  await scenario("a backup into a home directory is refused", () => refuseHome(boxes[0]!));
  await tellStory(machines, scenario);
  for (const box of boxes) await box.destroy();
}
