import assert from "node:assert/strict";
import { cpSync, mkdtempDisposableSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { test } from "node:test";
import { ZkWorld } from "../../../test/sim/zookeeper/world.ts";
import type { Network } from "../../platform/network.ts";
import type { TlsEndpointOptions } from "../../platform/tls.ts";
import { StoreLink } from "../../programs/zookeeper/store/link.ts";
import { PortRig } from "../../programs/zookeeper/testing/port-rig.ts";
import { FlagSet } from "../common/flags.ts";
import type { ProgramCommand } from "./command.ts";
import type { ProgramContext } from "./run-program.ts";
import { IMPORT_COMMAND, runImport } from "./zookeeper-import.ts";
import { REPAIR_COMMAND, runRepair } from "./zookeeper-repair.ts";
import { COMMAND, listenForClients } from "./zookeeper.ts";

const FIXTURES = `${import.meta.dirname}/../../programs/zookeeper/import/fixtures`;
const TLS = "--cert-file=c --key-file=k";
const MUTUAL = `${TLS} --trusted-ca-file=ca`;

function parse(command: ProgramCommand, line: string): FlagSet {
  const flags = new FlagSet(command.flags!);
  flags.parse(line.split(" ").filter(Boolean));
  return flags;
}

/** Opens the listeners on a network that only records them. */
async function listenWith(line: string) {
  const flags = parse(COMMAND, line);
  const { port } = new PortRig({ requiresAuth: flags.flag("require-auth") });
  const events: string[] = [];
  const listen: Network["listen"] = (address, accept, done) => {
    events.push(accept === port.accept ? "plain" : "tls");
    done({ address, close: () => {} });
  };
  const log = (_: string, text: string) => /without a login/.test(text) && events.push("warning");
  const openTls = ({ clientCertAuth, reportsSubject }: TlsEndpointOptions) => {
    assert.ok(reportsSubject);
    if (clientCertAuth) events.push("certificates");
    return Promise.resolve({});
  };
  const context = {
    platform: { network: { listen }, logger: { log }, memory: { limitLog: {} }, openTls },
    onStop: () => {},
  };
  const addresses = await listenForClients(context as unknown as ProgramContext, flags, port);
  return { events: events.join(" "), addresses, numbers: port.numbers };
}

test("each listener gets its TLS, and one that admits strangers gives a warning", async () => {
  const first = "--listen-addr=0.0.0.0:1";
  const second = "--secure-listen-addr=0.0.0.0:2";
  for (const [line, events] of [
    ["", "plain"],
    [first, "plain warning"],
    [`${first} --require-auth`, "plain"],
    [`${first} ${TLS}`, "tls warning"],
    [`${first} ${MUTUAL}`, "certificates tls"],
    [`${first} ${second} ${MUTUAL}`, "certificates plain warning tls"],
  ])
    assert.equal((await listenWith(line)).events, events, line);
  const { addresses, numbers } = await listenWith(`${second} ${TLS}`);
  assert.deepEqual(addresses, { address: "127.0.0.1:2181", secureAddress: "0.0.0.0:2" });
  assert.deepEqual(numbers, { plain: 2181, secure: 2 });
  await assert.rejects(listenWith(second), /needs --cert-file/);
  await assert.rejects(listenWith(`--listen-addr=http://0.0.0.0:1 ${MUTUAL}`), /do not apply/);
  await assert.rejects(listenWith(`${TLS} --client-crl-file=crl`), /needs --trusted-ca-file/);
});

/** The two commands, in front of a simulated member. */
function commands() {
  const world = new ZkWorld(1, 1);
  const link = new StoreLink(world.admin.namespace("a/"), world.clock);
  const warnings: string[] = [];
  const warn = (text: string): void => void warnings.push(text);
  const importWith = (line: string, dir = FIXTURES) => {
    const flags = parse(IMPORT_COMMAND, `--prefix=a ${line}`);
    return runImport({ args: [dir], flags }, world.admin, () => {}, link.signal);
  };
  const repairWith = (line: string) => runRepair(parse(REPAIR_COMMAND, line), link, warn);
  return { world, kv: link.store.kv, warnings, importWith, repairWith };
}

test("an import writes only an empty prefix, and a dry run writes nothing", () => {
  const { world, kv, importWith } = commands();
  return world.run(async () => {
    await assert.rejects(importWith("--log-dir=/missing"), /the directory \/missing/);
    assert.match(await importWith("--dry-run"), /^Would import \d+ nodes to a\/\n/);
    const report = await importWith("");
    const { count } = await kv.range("tree/", { prefix: true });
    assert.match(report, new RegExp(`^Imported ${count} nodes.*\n.*: \\d+\nLast write: zxid 0x`));
    await assert.rejects(importWith(""), { exitCode: 1, message: /is not empty/ });
  });
});

test("an import that may lack the newest log needs the last zxid, and must reach it", () => {
  const { world, kv, importWith } = commands();
  return world.run(async () => {
    using dir = mkdtempDisposableSync(`${tmpdir()}/skein-import-`);
    cpSync(FIXTURES, dir.path, { recursive: true });
    rmSync(`${dir.path}/log.c5`);
    await assert.rejects(importWith("", dir.path), /newest log was copied.*--zxid/);
    await assert.rejects(importWith("--zxid=0xc5", dir.path), /end at zxid 0xc4, before --zxid/);
    assert.equal((await kv.range("", { prefix: true })).count, 0);
    assert.match(await importWith("--zxid=0xc4", dir.path), /^Imported/);
  });
});

test("a repair goes back to a revision, and accepts damage only if it is told to", () => {
  const { world, kv, warnings, importWith, repairWith } = commands();
  return world.run(async () => {
    await importWith("");
    const { revision } = (await kv.delete("tree/zookeeper/quota")).header;
    for (const line of ["", "--to-revision=-1 --accept-damage"])
      await assert.rejects(repairWith(line), /UsageError/);
    for (const refused of [revision, revision + 1])
      await assert.rejects(repairWith(`--to-revision=${refused}`), { exitCode: 1 });
    assert.match(await repairWith("--accept-damage"), new RegExp(`\nRevision ${revision} has`));
    assert.match(warnings[0], /quota is missing/);
    assert.match(await repairWith(`--to-revision=${revision - 1}`), /^Repaired/);
  });
});
