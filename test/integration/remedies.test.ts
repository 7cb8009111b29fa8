// Damages a single member in each way for which a start has its own refusal. Then it does what the
// refusal and the recovery print, until the member has its data and takes a write.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { explainStartFailure } from "../../src/cli/server/start-failure.ts";
import { Client } from "../../src/client/index.ts";
import { startMember } from "../../src/member/member.ts";
import { nodePlatform } from "../../src/platform/node/platform.ts";
import { httpUrl, type MemberConfig, memberConfig } from "../../src/replica/config.ts";
import { SILENT } from "../sim/sim-member.ts";
import { until } from "../until.ts";
import { cleanEnv, ROOT, withTempDir } from "./program.ts";

const KEYS = ["a", "damaged-here", "z"];
const VALUE = "v".repeat(3900);

interface Paths {
  readonly database: string;
  readonly checksums: string;
  readonly segment: string;
}

const DAMAGES: Readonly<Record<string, (paths: Paths) => void>> = {
  "a changed page": ({ database }) => change(database),
  "a short WAL": ({ segment }) => fs.truncateSync(segment, 5000),
  "a missing database": ({ database }) => fs.rmSync(database),
  "a changed WAL record": ({ segment }) => change(segment),
  "a missing WAL": ({ segment }) => fs.rmSync(path.dirname(segment), { recursive: true }),
  "lost checksums": ({ checksums }) => fs.truncateSync(checksums, fs.statSync(checksums).size - 9),
  "a short database": ({ database }) => fs.truncateSync(database, 3 * 4096),
};

function change(file: string): void {
  const damaged = fs.readFileSync(file, "latin1").replaceAll("damaged-here", "eamaged-here");
  fs.writeFileSync(file, damaged, "latin1");
}

async function withMember(config: MemberConfig, use: (client: Client) => Promise<void>) {
  await using stack = new AsyncDisposableStack();
  const platform = stack.adopt(nodePlatform(SILENT), (each) => each.close());
  const member = stack.adopt(await startMember(config, platform), (each) => each.close());
  const client = new Client({ endpoints: [member.clientUrls[0]!], timeoutMs: 60_000 });
  await use(stack.adopt(client, (each) => each.close()));
}

function paste(commands: string, cwd: string): string {
  const env = cleanEnv({ NODE: process.execPath, MAIN: path.join(ROOT, "src/cli/utl/main.ts") });
  const script = `skeinutl() { "$NODE" "$MAIN" "$@"; }\n${commands}`;
  return execFileSync("sh", ["-c", script], { cwd, env, encoding: "utf8", stdio: "pipe" });
}

for (const [at, [name, damage]] of Object.entries(DAMAGES).entries()) {
  test(`the printed commands bring a single member back after ${name}`, () =>
    withTempDir(async (dir) => {
      const dataDir = `${dir}/my data`;
      const walDir = at % 2 === 0 ? `${dataDir}/member/wal` : `${dir}/log`;
      const config = memberConfig({
        dataDir,
        walDir,
        listenPeerUrls: [httpUrl("127.0.0.1", 0)],
        listenClientUrls: [httpUrl("127.0.0.1", 0)],
        snapshotCount: 2,
        // A member with a damaged log waits some election timeouts for peers.
        heartbeatIntervalMs: 5,
        electionTimeoutMs: 25,
      });
      await withMember(config, async ({ auth, kv }) => {
        await auth.userAdd("ann", null);
        for (const key of KEYS) await kv.put(key, VALUE, { ttl: 3600 });
        await until(() => fs.globSync("member/snap/*.snap", { cwd: dataDir }).length > 0);
      });
      damage({
        database: `${dataDir}/member/snap/db`,
        checksums: `${dataDir}/member/db.sums`,
        segment: `${walDir}/0000000000000000-0000000000000000.wal`,
      });
      const refusal = await withMember(config, async () => {}).catch((error: unknown) => error);
      const { message, remedy } = explainStartFailure(refusal, config);
      const [command] = /skeinutl recover .*/.exec(remedy) ?? assert.fail(`${message}: ${remedy}`);
      const report = paste(command, dir);
      paste(/^ +skeinutl snapshot restore (.+\n)+/m.exec(report)![0], dir);
      await withMember(config, async ({ auth, kv }) => {
        for (const key of KEYS) assert.equal(await kv.getText(key), VALUE, report);
        assert.deepEqual((await auth.userList()).users, ["ann"]);
        await kv.put("after", "the recovery");
      });
    }));
}
