import assert from "node:assert/strict";
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { test, type TestContext } from "node:test";
import { stringify } from "yaml";
import { FULL_TIER } from "../../../base/testing/tier.ts";
import { startMember } from "../../../embed/embedded-member.ts";
import { TestAuthority } from "../../../platform/node/testing/authority.ts";
import { loadAll } from "../../common/command-tree.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { FlagSet } from "../../common/flags.ts";
import { GLOBAL_FLAGS } from "../command/global-flags.ts";
import { rootCommand } from "../command/root.ts";
import type { Io } from "../io.ts";
import { ctl } from "../testing/ctl.ts";
import { snapshotFile } from "../testing/snapshot-file.ts";
import { onNode } from "./defaults.ts";
import { findNodeEtcd } from "./find-etcd.ts";

const PKI = "/etc/kubernetes/pki";
const CLIENT_FLAGS = [
  `--etcd-cafile=${PKI}/etcd/ca.crt`,
  `--etcd-certfile=${PKI}/apiserver-etcd-client.crt`,
  `--etcd-keyfile=${PKI}/apiserver-etcd-client.key`,
];
const MEMBER_FLAGS = [
  `--cert-file=${PKI}/etcd/server.crt`,
  `--key-file=${PKI}/etcd/server.key`,
  `--peer-trusted-ca-file=${PKI}/other.crt`,
  `--trusted-ca-file=${PKI}/etcd/ca.crt`,
];

/** A root directory with kubeadm's layout. Its certificates are empty files. */
function node(t: TestContext) {
  const root = mkdtempSync(`${tmpdir()}/skein-test-`);
  t.after(() => rmSync(root, { recursive: true }));
  mkdirSync(`${root}${PKI}/etcd`, { recursive: true });
  mkdirSync(`${root}/etc/kubernetes/manifests`);
  for (const name of [
    "apiserver-etcd-client",
    "etcd/ca",
    "etcd/server",
    "etcd/healthcheck-client",
  ]) {
    for (const ending of ["crt", "key"]) writeFileSync(`${root}${PKI}/${name}.${ending}`, "");
  }
  const write = (name: string, text: string): void =>
    writeFileSync(`${root}/etc/kubernetes/manifests/${name}.yaml`, text);
  const pod = (name: string, flags: string[], more: object = {}, volumes: object[] = []): void => {
    const containers = [{ name: "sidecar" }, { name, command: [name, ...flags], ...more }];
    write(name, stringify({ apiVersion: "v1", kind: "Pod", spec: { containers, volumes } }));
  };
  const found = async (): Promise<string> => {
    const { connection, prefix } = (await findNodeEtcd(root))!;
    return [...Object.values(connection), prefix]
      .join(" ")
      .replaceAll(root, "")
      .replaceAll(PKI, "");
  };
  return { root, write, pod, found };
}

test("the API server's etcd is chosen, however its flags are written", async (t) => {
  const { pod, found } = node(t);
  const files = "/etcd/ca.crt /apiserver-etcd-client.crt /apiserver-etcd-client.key";
  pod("etcd", ["--listen-client-urls=https://127.0.0.1:1", ...MEMBER_FLAGS]);
  const flags = [...CLIENT_FLAGS, "--etcd-servers=https://a:1,https://b:1"];
  pod("kube-apiserver", [...flags, "--etcd-servers-overrides=/events#https://c:1"]);
  assert.equal(await found(), `https://a:1,https://b:1 ${files} /registry`);
  const words = [...flags, "--etcd-prefix=/old", "--etcd_prefix=/own"].flatMap((flag) =>
    flag.split("="),
  );
  pod("kube-apiserver", [], {
    args: [...words, "--etcd-servers=https://$(HOST):1"],
    env: [{ name: "HOST", value: "c" }],
  });
  assert.equal(await found(), `https://a:1,https://b:1,https://c:1 ${files} /own`);
  pod("kube-apiserver", ["--etcd-servers=http://a:1", "--etcd-cafile=/missing"]);
  assert.equal(await found(), "http://a:1    /registry");
});

test("a path inside the container becomes that of the host", async (t) => {
  const { pod, found } = node(t);
  const flags = [
    "--etcd-servers=https://a:1",
    "--etcd-cafile=/in/ca/ca.crt",
    "--etcd-certfile=/in/cert",
  ];
  const volumeMounts = [
    { name: "other", mountPath: "/in" },
    { name: "other", mountPath: "/in/c" },
    { name: "pki", mountPath: "/in/ca/", subPath: "etcd" },
    { name: "pki", mountPath: "/in/cert", subPath: "etcd/server.crt" },
  ];
  const volumes = [
    { name: "other", hostPath: { path: "/other" } },
    { name: "pki", hostPath: { path: PKI } },
  ];
  pod("kube-apiserver", flags, { volumeMounts }, volumes);
  assert.equal(await found(), "https://a:1 /etcd/ca.crt /etcd/server.crt  /registry");
});

test("without an API server, the node's own member is chosen", async (t) => {
  const { root, pod, found } = node(t);
  assert.equal(await findNodeEtcd(root), null);
  pod("etcd", ["--listen-client-urls=https://10.0.0.1:1,https://127.0.0.1:2", ...MEMBER_FLAGS]);
  const client = "/etcd/healthcheck-client";
  assert.equal(await found(), `https://127.0.0.1:2 /etcd/ca.crt ${client}.crt ${client}.key `);
  rmSync(`${root}${PKI}${client}.crt`);
  pod("etcd", ["-listen-client-urls", "https://0.0.0.0:3", ...MEMBER_FLAGS]);
  assert.equal(
    await found(),
    "https://127.0.0.1:3 /etcd/ca.crt /etcd/server.crt /etcd/server.key ",
  );
});

test("a manifest that does not lead to etcd is an error with a remedy", async (t) => {
  const { write, pod, found } = node(t);
  for (const text of ["", "a: [", "a: *b", "spec: 1", "spec: {containers: [null]}"]) {
    write("kube-apiserver", text);
    await assert.rejects(found(), /not the manifest of a Pod.*give --endpoints/, text);
  }
  for (const flags of [[], ["--etcd-servers"], ["--etcd-servers=https://$(POD_IP):1"]]) {
    pod("kube-apiserver", flags);
    await assert.rejects(found(), /does not tell the address.*give --endpoints/);
  }
  pod("kube-apiserver", ["--etcd-servers=https://a:1", "--etcd-cafile=/gone.crt"]);
  await assert.rejects(found(), /gone.crt, which does not exist.*mount its directory/);
});

test("only five commands search, and only without a connection or a file", FULL_TIER, async (t) => {
  const { root, write } = node(t);
  write("etcd", "not a Pod");
  const searches = async (line: string, env: Io["env"] = {}): Promise<boolean> => {
    // The format makes a command fail before it connects.
    const { err } = await ctl([...line.split(" "), "-w=none"], "", env, root);
    return err.includes("not the manifest of a Pod");
  };
  const searching: string[] = [];
  for (const { name, children } of (await loadAll(rootCommand(""))).children!) {
    if (children === undefined && (await searches(name))) searching.push(name);
  }
  assert.deepEqual(searching.sort(), ["changes", "console", "doctor", "top", "undo"]);
  assert.ok(!(await searches("endpoint status")));
  assert.ok(await searches("doctor --command-timeout=1s", { ETCDCTL_DIAL_TIMEOUT: "1s" }));
  assert.ok(await searches(`undo a --from=${snapshotFile(t)}`));
  for (const flag of ["--endpoints=a", "--cacert=a", "--user=a:b", "--insecure-skip-tls-verify"]) {
    assert.ok(!(await searches(`top ${flag}`)), flag);
  }
  assert.ok(!(await searches("top", { ETCDCTL_ENDPOINTS: "a" })));
  assert.ok(!(await searches("top", { ETCDCTL_KEY: "" })));
  assert.ok(!(await searches(`doctor --snapshot=${snapshotFile(t)}`)));
  assert.ok(!(await searches(`changes --from=${root}`)));
});

test(
  "the commands reach the cluster, and so do the commands that they print",
  FULL_TIER,
  async (t) => {
    const { root, pod } = node(t);
    const authority = await TestAuthority.create(root);
    const { certFile, keyFile } = await authority.issue("both");
    copyFileSync(authority.own.certFile, `${root}${PKI}/etcd/ca.crt`);
    copyFileSync(certFile, `${root}${PKI}/apiserver-etcd-client.crt`);
    copyFileSync(keyFile, `${root}${PKI}/apiserver-etcd-client.key`);
    const member = await startMember({
      inMemory: true,
      listenClientUrls: ["https://127.0.0.1:0"],
      flags: {
        "cert-file": certFile,
        "key-file": keyFile,
        "trusted-ca-file": authority.own.certFile,
        "client-cert-auth": true,
        "quota-backend-bytes": 200_000,
      },
    });
    t.after(() => member.close());
    const { kv } = member.client();
    pod("kube-apiserver", [
      ...CLIENT_FLAGS,
      `--etcd-servers=${member.clientUrls[0]}`,
      "--etcd-prefix=/own",
    ]);
    const run = (line: string) => ctl([...line.split(" "), "--command-timeout=60s"], "", {}, root);
    await kv.put("/own/configmaps/shop/a", "1");
    await kv.put("/registry/configmaps/shop/b", "1");

    const changes = await run("changes --namespace=shop --keys-only");
    assert.match(
      changes.err,
      /^Using the etcd in .*kube-apiserver.yaml.* below \/own\b.*\n +--endpoints=https:.* --key=/,
    );
    assert.match(changes.out, /^2 PUT \/own\/configmaps\/shop\/a.*\n$/);
    const other = await run("changes --namespace=shop --keys-only --registry-prefix=/registry");
    assert.match(other.out, /^3 PUT \/registry\//);
    await kv.put("plain", "1");
    assert.equal((await run("undo plain --to-revision=3 --yes")).code, 0);

    await assert.rejects(async () => {
      for (;;) await kv.put("large", "x".repeat(50_000));
    }, /space exceeded/);
    const { findings } = JSON.parse((await run("doctor -w=json")).out) as {
      findings: { commands: string[] }[];
    };
    const commands = findings.flatMap((finding) => finding.commands);
    const disarm = commands
      .map((line) => /skeinctl (alarm disarm[^&]*)/.exec(line)?.[1])
      .find(Boolean);
    assert.match((await run(disarm!.trim())).out, /NOSPACE/);
  },
);

test("a command in a warning or an error gets the flags", async (t) => {
  const { root, pod } = node(t);
  pod("kube-apiserver", ["--etcd-servers=http://a:1"]);
  const remedy = "Run skeinctl snapshot save FILE, and then skeinctl doctor.";
  const failing = onNode({
    name: "undo",
    summary: "",
    run({ io }) {
      io.err(remedy);
      return Promise.reject(new ToolError(Exit.error, remedy));
    },
  });
  const warnings: string[] = [];
  const io = { env: {}, nodeRoot: root, err: (text: string) => warnings.push(text) };
  const invocation = { args: [], flags: new FlagSet(GLOBAL_FLAGS), io: io as unknown as Io };
  const message =
    "Run skeinctl --endpoints=http://a:1 snapshot save FILE, and then skeinctl doctor.";
  await assert.rejects(failing.run!(invocation), { message });
  assert.equal(warnings.at(-1), message);
});
