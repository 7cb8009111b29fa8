// The two certificate recipes of Kubernetes' manual, with the real programs. OpenSSL's verifier
// refuses the certificates of both.

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../../../src/client/index.ts";
import { withTempDir } from "../../integration/program.ts";
import { waitFor } from "../../until.ts";
import { ProcessCluster } from "./processes.ts";

type Files = Record<"ca" | "cert" | "key", string>;

/** Each script writes ca.pem, server.pem and server-key.pem. */
const RECIPES = {
  // The key usage lacks digitalSignature.
  openssl: `
    openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -subj /CN=127.0.0.1 -out ca.pem
    openssl req -newkey rsa:2048 -nodes -keyout server-key.pem -subj /O=k/CN=127.0.0.1 -out csr
    printf '%s\\n' authorityKeyIdentifier=keyid,issuer:always basicConstraints=CA:FALSE \\
      keyUsage=keyEncipherment,dataEncipherment extendedKeyUsage=serverAuth,clientAuth \\
      subjectAltName=DNS:kubernetes,IP:127.0.0.1 >ext
    openssl x509 -req -in csr -CA ca.pem -CAkey ca.key -CAcreateserial -extfile ext >server.pem`,
  // The member has the subject of its CA, and no authority key identifier.
  cfssl: `
    echo '{"CN": "kubernetes", "key": {"algo": "rsa", "size": 2048}, "names": [{"O": "k"}]}' >csr
    echo '{"signing": {"default": {"expiry": "8760h",
      "usages": ["signing", "key encipherment", "server auth", "client auth"]}}}' >config
    cfssl gencert -initca csr | cfssljson -bare ca
    cfssl gencert -ca ca.pem -ca-key ca-key.pem -config config -hostname kubernetes,127.0.0.1 csr |
      cfssljson -bare server`,
};

function issue(dir: string, script: string): Files {
  execFileSync("sh", ["-ec", script], { cwd: dir, stdio: "pipe" });
  const read = (name: string): string => readFileSync(`${dir}/${name}.pem`, "utf8");
  return { ca: read("ca"), cert: read("server"), key: read("server-key") };
}

function install(dir: string, files: Partial<Files>): void {
  for (const [name, text] of Object.entries(files)) {
    writeFileSync(`${dir}/next`, text);
    renameSync(`${dir}/next`, `${dir}/${name}`);
  }
}

/** After each step one member restarts, so that it has to make new connections. */
async function rotate(
  cluster: ProcessCluster,
  dir: string,
  steps: Partial<Files>[],
): Promise<void> {
  const tls = { caFile: `${dir}/ca`, certFile: `${dir}/cert`, keyFile: `${dir}/key` };
  const endpoints = cluster.members.map(({ endpoint }) => endpoint);
  using writer = new Client({ endpoints, tls, timeoutMs: 2000 });
  const load = { acknowledged: 0, isOn: true };
  const write = async (): Promise<void> => {
    await waitFor("a write", () => writer.kv.put(`k${load.acknowledged}`, "v"));
    load.acknowledged += 1;
  };
  const keepWriting = async (): Promise<void> => {
    while (load.isOn) await write().then(() => sleep(10));
  };
  const takeSteps = async (): Promise<void> => {
    for (const [at, member] of cluster.members.entries()) {
      install(dir, steps[at]!);
      await cluster.end(member, "SIGTERM");
      cluster.launch(member);
      using reader = new Client({ endpoints: [member.endpoint], tls, timeoutMs: 2000 });
      const { acknowledged } = load;
      const { count } = await waitFor("a read", () => reader.kv.range("k", { prefix: true }));
      assert.ok(count >= acknowledged);
    }
  };
  await write();
  await Promise.all([keepWriting(), takeSteps().finally(() => (load.isOn = false))]);
}

for (const [program, script] of Object.entries(RECIPES)) {
  const skip = spawnSync(program, ["version"]).error && `${program} is not installed`;
  test(`${program}: three members rotate to a CA of the same name under load`, { skip }, () =>
    withTempDir(async (dir) => {
      const old = issue(dir, script);
      const next = issue(dir, script);
      install(dir, old);
      const flags = ["--", "--peer-"].flatMap((prefix) => [
        `${prefix}cert-file=${dir}/cert`,
        `${prefix}key-file=${dir}/key`,
        `${prefix}trusted-ca-file=${dir}/ca`,
      ]);
      const cluster = await ProcessCluster.start(["skein", "skein", "skein"], {
        scheme: "https",
        flags,
      });
      try {
        await rotate(cluster, dir, [
          { ca: old.ca + next.ca },
          { cert: next.cert, key: next.key },
          { ca: old.ca.replace(/^(?=.)/gmu, "#") + next.ca },
        ]);
        const first = cluster.members[0]!;
        first.log = "";
        using stale = new Client({ endpoints: [first.endpoint], tls: { ...old, ca: next.ca } });
        while (!first.log.includes("unknown authority")) {
          await assert.rejects(stale.kv.get("k0", { timeoutMs: 200 }));
        }
      } finally {
        await cluster.stop();
      }
    }),
  );
}
