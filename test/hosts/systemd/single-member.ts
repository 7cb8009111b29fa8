/** One machine with a member and its backup. */
import assert from "node:assert/strict";
import { stepsOfSection } from "../../docs/page.ts";
import { SPOILED_BACKUPS, withSpoiledBackup } from "../hosts-guide.ts";
import type { Box } from "../machines/box.ts";
import type { Guide } from "../machines/guide.ts";
import { Keys, PATIENCE_MS } from "../machines/keys.ts";
import type { Lan } from "../machines/lan.ts";
import { assertConfined, booted, crash, propertyOf, scenariosOf } from "./server.ts";
import { startServer, stopCleanly } from "./server.ts";

const DATA = "/var/lib/skein";
const BACKUPS = "/var/lib/skein-backup";
const IS_HEALTHY = "curl -fsS 127.0.0.1:2379/health";

interface Machine {
  readonly box: Box;
  readonly guide: Guide;
  readonly keys: Keys;
  readonly scenario: ReturnType<typeof scenariosOf>;
}

/** Waits until the backups in `from` have this revision. */
export async function backedUp(box: Box, revision: number, from = BACKUPS): Promise<void> {
  const restore = `skeinutl backup restore --from ${from} --to-revision ${revision}`;
  await box.until(`${restore} --data-dir $(mktemp -d)`, PATIENCE_MS);
}

/** Runs the scenarios whose names begin with `single`. */
export async function singleMemberScenarios(lan: Lan, guide: Guide): Promise<void> {
  if (!lan.selects("single")) return;
  const box = await startServer(lan, "single");
  const keys = new Keys(box);
  const scenario = scenariosOf(lan, "single", [box]);

  const hasStarted = await scenario("the start returns when the member serves", async () => {
    await box.run(`${guide.commands("systemd/1")}\n${IS_HEALTHY}`);
    await keys.put("key", "first");
  });
  if (!hasStarted) return;
  await scenario("the member is confined", () => assertConfined(box, "skein"));

  await scenario("a killed member is started again", async () => {
    await crash(box, "skein");
    assert.equal(await keys.get("key"), "first");
  });

  await scenario("the backup starts while the member is stopped, and waits for it", async () => {
    await stopCleanly(box, "skein");
    const startMember = async (): Promise<void> => {
      await box.until("journalctl --unit skein-backup | grep -q 'operation failed'", PATIENCE_MS);
      assert.equal(await propertyOf(box, "skein-backup", "ActiveState"), "activating");
      await box.run("systemctl start skein");
    };
    await Promise.all([box.run(guide.commands("back-up-and-restore/1")), startMember()]);
    await backedUp(box, await keys.put("key", "second"));
    await assertConfined(box, "skein-backup");
  });

  await scenario("a killed backup is started again", async () => {
    await crash(box, "skein-backup");
    await backedUp(box, await keys.put("key", "third"));
  });

  await scenario("neither unit can keep files in a /var/tmp that systemd deletes", async () => {
    for (const unit of ["skein", "skein-backup"]) {
      const pid = await propertyOf(box, unit, "MainPID");
      const { output } = await box.outcomeOf(`touch /proc/${pid}/root/var/tmp/file`);
      assert.match(output, /Read-only file system/, unit);
    }
  });

  await scenario("both units start at boot", async () => {
    await box.powerOff();
    await box.powerOn();
    await booted(box);
    assert.equal(await keys.get("key"), "third");
    await backedUp(box, await keys.put("key", "backed up"));
  });

  const machine = { box, guide, keys, scenario };
  await failedRestores(machine);
  await restores(machine);
  await scenario("a failed restore by the runbook leaves the cluster serving", async () => {
    await box.run("systemctl stop skein skein-backup");
    await failRunbookRestore(box);
  });
  await box.powerOff();
}

/** Pastes the guide's restore into a shell that goes on after an error. */
function pasteRestore({ box, guide }: Machine) {
  return box.outcomeOf(guide.commands("back-up-and-restore/2"));
}

async function failedRestores(machine: Machine): Promise<void> {
  const { box, keys, scenario } = machine;
  for (const how of Object.keys(SPOILED_BACKUPS)) {
    await scenario(`a restore from a ${how} backup leaves the member serving`, async () => {
      await stopCleanly(box, "skein-backup");
      await keys.put("key", "not backed up");
      const pid = await propertyOf(box, "skein", "MainPID");
      await withSpoiledBackup(box, { dir: BACKUPS, how }, async () => {
        const { code, output } = await pasteRestore(machine);
        assert.equal(await keys.get("key"), "not backed up");
        assert.equal(await propertyOf(box, "skein", "MainPID"), pid);
        assert.notEqual(code, 0);
        assert.match(output, /Error: /);
      });
    });
  }
}

async function restores(machine: Machine): Promise<void> {
  const { box, keys, scenario } = machine;
  const restore = async () => {
    const { code, output } = await pasteRestore(machine);
    assert.equal(code, 0, output);
  };
  const assertOwner = async () => {
    assert.equal(await box.run(`find ${DATA} ! -user skein -o ! -group skein`), "");
    assert.equal(await box.run(`stat -c %a ${DATA}`), "700");
  };

  await scenario("a restore keeps the old data, and the member owns the new files", async () => {
    await restore();
    assert.equal(await keys.get("key"), "backed up");
    await assertOwner();
    await box.run(`grep -rqa 'not backed up' ${DATA}/member.before-*`);
  });

  await scenario("a restore replaces a lost directory, and the backup outlasts it", async () => {
    await box.run("systemctl start skein-backup");
    await backedUp(box, await keys.put("key", "before the loss"));
    await box.run(`systemctl stop skein\nrm -r ${DATA}`);
    await restore();
    assert.equal(await keys.get("key"), "before the loss");
    await assertOwner();
    await backedUp(box, await keys.put("key", "after the loss"));
  });

  await scenario("a restore works if the data directory is a mount point", async () => {
    await box.run(`systemctl stop skein\nmount --bind ${DATA} ${DATA}`);
    await restore();
    assert.equal(await keys.get("key"), "after the loss");
    await assertOwner();
  });

  await scenario("the member gets the files that root restores into its directory", async () => {
    await box.run(`
      systemctl stop skein
      find ${DATA} -mindepth 1 -delete
      skeinutl backup restore --from ${BACKUPS} --data-dir ${DATA}
      systemctl start skein`);
    assert.equal(await keys.get("key"), "after the loss");
    await assertOwner();
  });
}

/** Pastes the whole restore of a cluster, with the real programs and a damaged backup. */
async function failRunbookRestore(box: Box): Promise<void> {
  const section = (link: string) =>
    stepsOfSection(`docs/guides/${link}`)
      .map(({ text }) => text)
      .join("\n");
  const { stdout, output } = await box.outcomeOf(`
    mkdir practice; cd practice
    ${section("runbook.md#set-up-your-shell")}
    skeinutl init prod a=127.0.0.1 b=127.0.0.2 c=127.0.0.3
    for name in a b c; do skein --config-file prod/$name/skein.yml --log-outputs $name.log & done
    skein backup --to backups 2> backup.log & backup=$!
    until skeinctl put key kept; do sleep 1; done
    until grep 'stored a snapshot' backup.log; do sleep 1; done
    kill $backup; wait $backup
    (cd backups; ${SPOILED_BACKUPS["damaged"]})
    ${section("backup-restore.md#restore-a-cluster")}
    skeinctl --command-timeout 60s get key --print-value-only`);
  assert.doesNotMatch(output, /Prepared revision/);
  assert.equal(stdout.trim().split("\n").at(-1), "kept", output);
}
