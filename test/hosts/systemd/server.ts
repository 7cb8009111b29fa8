/** A box that runs systemd, with Skein's programs. */
import assert from "node:assert/strict";
import type { Box } from "../machines/box.ts";
import { PATIENCE_MS } from "../machines/keys.ts";
import type { Lan } from "../machines/lan.ts";

/** How much of the journal a failed scenario prints. */
const JOURNAL_LINES_MAX = 25;

/** Waits until systemd takes commands. Some of its own units fail in a box. */
export async function booted(box: Box): Promise<void> {
  await box.until("systemctl is-system-running | grep -E 'running|degraded'", PATIENCE_MS);
}

/** Installs Node and the tarball in /usr/local. Offline, npm leaves out the native libraries. */
export async function installSkein(box: Box): Promise<void> {
  await box.run(`
    ln -s /share/node /usr/local/bin/node
    ln -s /share/npm/bin/npm-cli.js /usr/local/bin/npm
    npm install --global --offline --prefix /usr/local /share/skeindb.tgz`);
  await booted(box);
}

/** Starts a box with Skein's programs, and the folder deploy in /root. */
export async function startServer(lan: Lan, name: string): Promise<Box> {
  const box = await lan.box(name, "systemd");
  await box.run("cp -r /share/deploy .");
  await installSkein(box);
  return box;
}

/** A property of a unit, as `systemctl show` prints it. */
export function propertyOf(box: Box, unit: string, name: string): Promise<string> {
  return box.run(`systemctl show --value --property ${name} ${unit}`);
}

/** Kills the unit's process, and waits until systemd has started another one, which is ready. */
export async function crash(box: Box, unit: string): Promise<void> {
  const pid = await propertyOf(box, unit, "MainPID");
  assert.notEqual(pid, "0", `${unit} does not run`);
  await box.run(`kill -KILL ${pid}`);
  const isReplaced = `
    test "$(systemctl show --value --property MainPID ${unit})" != ${pid}
    systemctl is-active ${unit}`;
  await box.until(isReplaced, PATIENCE_MS);
}

/** Stops a unit, and asserts that it has ended by itself and without an error. */
export async function stopCleanly(box: Box, unit: string): Promise<void> {
  await box.run(`systemctl stop ${unit}`);
  assert.equal(await propertyOf(box, unit, "Result"), "success");
  assert.equal(await propertyOf(box, unit, "ActiveState"), "inactive");
}

/** Asserts that the unit's restrictions are in force, so that the scenarios have met them. */
export async function assertConfined(box: Box, unit: string): Promise<void> {
  const pid = await propertyOf(box, unit, "MainPID");
  assert.equal(await box.run(`ps -o user= -p ${pid}`), "skein");
  const status = await box.run(`cat /proc/${pid}/status`);
  assert.match(status, /^CapBnd:\t0+$/m);
  assert.match(status, /^NoNewPrivs:\t1$/m);
  assert.match(status, /^Seccomp:\t2$/m);
  assert.match(await box.run(`findmnt --task ${pid} -no OPTIONS /`), /^ro,/);
  // An unknown setting is only a warning.
  const verified = await box.outcomeOf(`systemd-analyze verify ${unit}.service`);
  assert.equal(verified.output, "");
  assert.equal(verified.code, 0);
}

/** Like `Lan.scenario`, with a prefix for the names. A failure prints the journals of `boxes`. */
export function scenariosOf(lan: Lan, prefix: string, boxes: readonly Box[]) {
  return (name: string, body: () => Promise<void>): Promise<boolean> =>
    lan.scenario(`${prefix}: ${name}`, () =>
      body().catch(async (error: unknown) => {
        for (const box of boxes) {
          const journal = `journalctl --unit 'skein*' --lines ${JOURNAL_LINES_MAX} --output cat`;
          console.log(`--- ${box.name}\n${(await box.outcomeOf(journal)).output}`);
        }
        throw error;
      }),
    );
}
