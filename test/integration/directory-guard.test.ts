/** What the simulator's disk cannot show: real links, reused inodes, and a rescue by the tools. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, mkdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { needs } from "../../src/base/testing/needs.ts";
import { Client } from "../../src/client/index.ts";
import { startMember } from "../../src/embed/embedded-member.ts";
import { waitFor } from "../until.ts";
import { Place } from "./backup/checks.ts";
import { cleanEnv, ROOT, withTempDir } from "./program.ts";
import { ANY_PORT_URL } from "./server-process.ts";

const SKEINCTL = path.join(ROOT, "src/cli/ctl/main.ts");
/** Windows does not move or delete a directory with open files. */
const POSIX = needs("symbolic links");

function start(dataDir: string, flags: Record<string, string> = {}) {
  return startMember({ dataDir, listenClientUrls: [ANY_PORT_URL], flags });
}

async function assertFreezes(url: string): Promise<void> {
  await waitFor("the refusal", async () =>
    (await (await fetch(`${url}/health`)).text()).includes("DIRECTORY_GONE"),
  );
  assert.equal((await fetch(`${url}/health`)).status, 503);
  assert.equal((await fetch(`${url}/readyz`)).status, 503);
  assert.equal((await fetch(`${url}/livez`)).status, 200);
}

/** Saves a snapshot with skeinctl, and returns the directory into which it was restored. */
async function rescue(dir: string, url: string, ...flags: string[]): Promise<string> {
  const save = [SKEINCTL, `--endpoints=${url}`, ...flags, "snapshot", "save", `${dir}/saved.db`];
  await promisify(execFile)(process.execPath, save, { env: cleanEnv() });
  return restored(dir);
}

async function restored(dir: string): Promise<string> {
  const restore = ["snapshot", "restore", `${dir}/saved.db`, `--data-dir=${dir}/restored`];
  const { code, err } = await new Place(dir, dir).run(...restore);
  assert.equal(code, 0, err);
  return `${dir}/restored`;
}

test("root can log in and save the data of a deleted directory", POSIX, () =>
  withTempDir(async (dir) => {
    await using member = await start(`${dir}/data`, { "bcrypt-cost": "4" });
    const url = member.clientUrls[0]!;
    const { kv, auth, maintenance } = member.client();
    await kv.put("键", "值");
    await auth.userAdd("root", "secret");
    await auth.userGrantRole("root", "root");
    await auth.enable();
    rmSync(`${dir}/data`, { recursive: true });
    await assertFreezes(url);

    const anonymous = maintenance.snapshot()[Symbol.asyncIterator]();
    await assert.rejects(anonymous.next(), /user name is empty/u);
    await assert.rejects(rescue(dir, url, "--user=root:wrong"), /authentication failed/u);
    await using rescued = await start(await rescue(dir, url, "--user=root:secret"));
    using root = new Client({
      endpoints: rescued.clientUrls,
      auth: { username: "root", password: "secret" },
    });
    assert.equal(await root.kv.getText("键"), "值");
  }),
);

test("a JWT from a frozen member is bound to the password that it has checked", POSIX, () =>
  withTempDir(async (dir) => {
    writeFileSync(`${dir}/key`, "a secret of the test".repeat(4));
    const flags = { "bcrypt-cost": "4", "auth-token": `jwt,priv-key=${dir}/key,sign-method=HS256` };
    await using member = await start(`${dir}/data`, flags);
    const url = member.clientUrls[0]!;
    const { auth } = member.client();
    await auth.userAdd("root", "secret");
    await auth.userGrantRole("root", "root");
    await auth.userAdd("ann", "secret");
    await auth.enable();
    const claimCount = async (): Promise<number> => {
      const body = JSON.stringify({ name: "ann", password: "secret" });
      const reply = await fetch(`${url}/v3/auth/authenticate`, { method: "POST", body });
      const { token } = (await reply.json()) as { token: string };
      const claims = Buffer.from(token.split(".")[1]!, "base64url").toString();
      return Object.keys(JSON.parse(claims) as object).length;
    };
    const usual = await claimCount();
    rmSync(`${dir}/data`, { recursive: true });
    await assertFreezes(url);
    assert.equal(await claimCount(), usual + 1);
  }),
);

test("a link that now leads to a copy of the WAL stops the member", POSIX, () =>
  withTempDir(async (dir) => {
    mkdirSync(`${dir}/volume`);
    symlinkSync(`${dir}/volume`, `${dir}/wal`);
    await using member = await start(`${dir}/data`, { "wal-dir": `${dir}/wal` });
    const pointAt = (target: string): void => {
      symlinkSync(target, `${dir}/link`);
      renameSync(`${dir}/link`, `${dir}/wal`);
    };
    await member.client().kv.put("a", "1");
    cpSync(`${dir}/volume`, `${dir}/copy`, { recursive: true });
    pointAt(`${dir}/copy`);
    await assertFreezes(member.clientUrls[0]!);
  }),
);

test("a standby stops following its primary, and its data can be saved", POSIX, () =>
  withTempDir(async (dir) => {
    await using east = await start(`${dir}/east`, { "federation-name": "east" });
    await east.client().kv.put("a", "1");
    const flags = { "federation-name": "west", "standby-of": east.clientUrls[0]! };
    await using west = await start(`${dir}/west`, flags);
    const url = west.clientUrls[0]!;
    await waitFor("the seed", () =>
      west
        .client()
        .kv.getText("a")
        .catch(() => false),
    );
    renameSync(`${dir}/west`, `${dir}/moved`);
    await assertFreezes(url);
    await east.client().kv.put("a", "2");
    await assert.rejects(rescue(dir, url), /the snapshot is saved, but may be stale/u);
    await using rescued = await start(await restored(dir));
    assert.equal(await rescued.client().kv.getText("a"), "1");
  }),
);
