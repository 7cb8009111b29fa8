import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import net from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { BACKUP_STATUS_KEY } from "../../../src/doctor/backup.ts";
import { issueCertificate, saveCertificate } from "../../../src/platform/node/tls/generate.ts";
import type { Maker } from "../../compat/cluster/processes.ts";
import { spawnServer, withTempDir } from "../program.ts";
import { freePort } from "../server-process.ts";
import { Clinic, doctor, eventually, HOURS_LATER, shell } from "./clinic.ts";

/** A member is frozen, then dead and replaced; then the majority is lost, and then all. */
export async function failures(maker: Maker): Promise<void> {
  await using clinic = await Clinic.start([maker, maker, maker]);
  const { cluster } = clinic;
  const victim = clinic.member(2);
  const top = async () =>
    (await shell(`skeinctl top --once --interval=100ms ${clinic.flags}`)).code;
  await clinic.client.kv.put("a", "1");
  await clinic.expect();
  assert.equal(await top(), 0);
  victim.child!.kill("SIGSTOP");
  const frozen = await clinic.expect("member-silent");
  victim.child!.kill("SIGCONT");
  await clinic.follow(frozen);
  await cluster.end(victim, "SIGKILL");
  const dead = await clinic.expect("member-down");
  assert.equal(dead.status, "critical");
  assert.equal(dead.cluster!.failuresTolerated, 0);
  assert.equal(await top(), 1);
  const replacement = dead.findings[0]!.commands[1]!;
  assert.equal(await clinic.paste(replacement), "");
  await clinic.paste(replacement.slice("# ".length));
  await clinic.follow(await clinic.expect("member-unstarted"));
  await clinic.paste(`${replacement.split(" && ")[1]} --learner`);
  rmSync(victim.dataDir, { recursive: true });
  cluster.join(victim, cluster.members.slice(0, 2));
  // The doctor advises the promotion only once the learner answers.
  const promotion = await eventually(async () => {
    const report = await clinic.expect("two-voters");
    assert.match(report.findings[0]!.commands.join(), /member promote/);
    return report;
  });
  await clinic.follow(promotion);
  await clinic.expect();
  for (const at of [1, 2]) await cluster.end(clinic.member(at), "SIGKILL");
  const minority = await clinic.expect("cut-off", "member-silent", "member-silent");
  assert.equal(minority.space!.total.keys, 1);
  await cluster.end(clinic.member(0), "SIGKILL");
  const none = await clinic.expect("no-answer");
  for (const at of [0, 1, 2]) await clinic.restart(at);
  for (const report of [minority, none]) await clinic.follow(report);
  await clinic.expect();
}

/** A backup is killed, and then retired. */
export async function deadBackup(maker: Maker): Promise<void> {
  await using clinic = await Clinic.start([maker]);
  await withTempDir(async (dir) => {
    const backup = spawnServer(["backup", `--to=${dir}`, clinic.flags]);
    try {
      await eventually(async () => assert.ok(await clinic.client.kv.get(BACKUP_STATUS_KEY)));
      await clinic.expect();
    } finally {
      backup.kill("SIGKILL");
      await backup.exited;
    }
    clinic.env = HOURS_LATER;
    await clinic.follow(await clinic.expect("backup-overdue"));
    await clinic.expect();
  });
}

/** Mixed versions, a foreign endpoint, and a member that only the doctor cannot reach. */
export async function mixtures(maker: Maker): Promise<void> {
  await using clinic = await Clinic.start([maker, maker, "etcd-3.6"]);
  assert.match(await clinic.follow(await clinic.expect("mixed-versions")), /3\.6\./);
  clinic.member(2).maker = maker;
  await clinic.restart(2, "--advertise-client-urls=http://127.0.0.1:1");
  await eventually(async () => assert.equal((await clinic.expect()).unchecked[0]?.id, "status"));
  await using other = await Clinic.start([maker]);
  clinic.flags += `,${other.member(0).endpoint}`;
  const list = await clinic.follow(await clinic.expect("other-cluster"));
  assert.ok(list.includes(other.member(0).peerUrl));
  clinic.flags = `--endpoints=${clinic.member(0).endpoint}`;
  await clinic.expect();
}

/** A value is changed in the file of one of three etcd members, and then in one of two. */
export async function corruption(maker: Maker): Promise<void> {
  await using clinic = await Clinic.start([maker, maker, maker], {
    flags: ["--corrupt-check-time=3s"],
  });
  await clinic.lead(0);
  await clinic.client.kv.put("a", "the right value");
  await clinic.expect();
  const replace = async (at: number, before: string, after: string): Promise<void> => {
    await clinic.cluster.end(clinic.member(at), "SIGTERM");
    const file = `${clinic.member(at).dataDir}/member/snap/db`;
    writeFileSync(file, readFileSync(file, "latin1").replaceAll(before, after), "latin1");
    await clinic.restart(at);
  };
  await replace(2, "the right", "the wrong");
  await clinic.follow(await clinic.expect("corrupt"));
  await clinic.expect("two-voters");
  await clinic.client.kv.put("a", "accepted again");
  await replace(1, "the right", "the wrong");
  const hashes = await clinic.follow(await clinic.expect("corrupt-cluster", "two-voters"));
  assert.equal(new Set(hashes.match(/(?<=:\d+, )\d+/g)).size, 2, hashes);
  await replace(1, "the wrong", "the right");
  await clinic.paste(`skeinctl alarm disarm ${clinic.flags}`);
  await clinic.expect("two-voters");
}

/** Writes some hundred keys a second until it is disposed. */
export function load({ client }: Clinic): AsyncDisposable {
  const stop = new AbortController();
  const writers = Array.from({ length: 8 }, async () => {
    while (!stop.signal.aborted) await Promise.allSettled([client.kv.put("a", ""), sleep(25)]);
  });
  return {
    async [Symbol.asyncDispose]() {
      stop.abort();
      await Promise.all(writers);
    },
  };
}

/** Delays each sync of a member until it is disposed. */
function slowSyncs(clinic: Clinic, at: number, delay: string): Disposable {
  const inject = ["-e", "trace=fdatasync", "-e", `inject=fdatasync:delay_exit=${delay}`];
  const pid = String(clinic.member(at).child!.pid);
  return spawn("strace", ["-f", ...inject, "-p", pid], { stdio: "ignore" });
}

/** Waits for a finding that others may accompany. */
function among(clinic: Clinic, id: string) {
  return eventually(async () => {
    const { findings } = await doctor(`${clinic.flags} --skip-keys`);
    assert.ok(
      findings.some((each) => each.id === id),
      `no ${id}: ${JSON.stringify(findings)}`,
    );
    return { findings: findings.filter((each) => each.id === id) };
  });
}

export async function slowDisk(maker: Maker): Promise<void> {
  await using clinic = await Clinic.start([maker, maker, maker]);
  await clinic.lead(2);
  await using _load = load(clinic);
  {
    using _slow = slowSyncs(clinic, 2, "80ms");
    assert.match(await clinic.follow(await among(clinic, "slow-disk")), /Leadership transferred/);
  }
  await clinic.expect();
}

/** Moves a member's peer listener behind a relay. `delayOf` gets the HTTP request. */
async function relay(clinic: Clinic, at: number, delayOf: (request: string) => number) {
  const port = await freePort();
  await clinic.restart(at, `--listen-peer-urls=http://127.0.0.1:${port}`);
  const server = net.createServer((outer) => {
    const inner = net.connect(port, "127.0.0.1");
    let request = "";
    outer.once("data", (bytes) => (request = String(bytes))).pipe(inner);
    inner.on("data", (bytes) => setTimeout(() => outer.write(bytes), delayOf(request)).unref());
    outer.on("error", () => {}).on("close", () => inner.destroy());
    inner.on("error", () => {}).on("close", () => outer.destroy());
  });
  await once(
    server.unref().listen(Number(new URL(clinic.member(at).peerUrl).port), "127.0.0.1"),
    "listening",
  );
}

/** The leader's messages to one member come late, and then not at all. */
export async function lag(maker: Maker): Promise<void> {
  await using clinic = await Clinic.start([maker, maker, maker], {
    flags: ["--election-timeout=4000"],
  });
  let delayMs = 0;
  // A member receives over the connections that it opens, and names its URL in their requests.
  await relay(clinic, 0, (request) => (request.includes(clinic.member(2).peerUrl) ? delayMs : 0));
  await clinic.lead(0);
  await clinic.expect();
  {
    await using _load = load(clinic);
    delayMs = 3000;
    await clinic.follow(await among(clinic, "member-lagging"));
  }
  delayMs = 600_000;
  const stuck = await among(clinic, "member-stuck");
  delayMs = 0;
  await clinic.restart(2);
  await clinic.follow(stuck);
  await clinic.expect();
}

export async function slowPeer(maker: Maker): Promise<void> {
  await using clinic = await Clinic.start([maker, maker, maker]);
  let delayMs = 500;
  await relay(clinic, 2, () => delayMs);
  const { findings } = await clinic.expect("slow-peer");
  assert.match(findings[0]!.title, / to m2 /);
  delayMs = 0;
  await clinic.follow({ findings });
  await clinic.expect();
}

export function certificates(maker: Maker): Promise<void> {
  return withTempDir(async (dir) => {
    const ca = await issueCertificate({ commonName: "ca", days: 90, isAuthority: true });
    saveCertificate(ca, `${dir}/the ca.crt`, `${dir}/ca.key`);
    const renew = async (commonName: string, days: number): Promise<void> => {
      const issued = await issueCertificate({ commonName, days, hosts: ["127.0.0.1"] }, ca);
      for (const end of ["crt", "key"]) rmSync(`${dir}/${commonName}.${end}`, { force: true });
      saveCertificate(issued, `${dir}/${commonName}.crt`, `${dir}/${commonName}.key`);
    };
    const names = ["server", "peer-server", "client"];
    for (const name of names) await renew(name, 90);
    const tls = {
      caFile: `${dir}/the ca.crt`,
      certFile: `${dir}/client.crt`,
      keyFile: `${dir}/client.key`,
    };
    const flags = ["", "peer-"].flatMap((prefix) => [
      `--${prefix}cert-file=${dir}/${prefix}server.crt`,
      `--${prefix}key-file=${dir}/${prefix}server.key`,
      `--${prefix}trusted-ca-file=${tls.caFile}`,
      `--${prefix}client-cert-auth`,
    ]);
    await using clinic = await Clinic.start([maker], {
      scheme: "https",
      flags,
      credentials: { tls },
    });
    clinic.flags += ` --cacert="${tls.caFile}" --cert=${tls.certFile} --key=${tls.keyFile}`;
    for (const name of names) {
      await renew(name, 20);
      await eventually(async () => {
        const { findings } = await clinic.expect("certificate-expiring");
        const { out } = await shell(findings[0]!.commands[0]!);
        assert.match(out, new RegExp(`CN ?= ?${name}`));
      });
      await renew(name, 90);
    }
    await renew("server", -1);
    await clinic.restart(0);
    const expired = await clinic.expect("no-answer", "certificate-expired");
    await renew("server", 90);
    await clinic.follow(expired);
    assert.deepEqual((await clinic.expect()).unchecked, []);
  });
}
