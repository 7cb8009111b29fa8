/** Scenarios for users, encryption, backup and restore. Those of the chart need Helm. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, renameSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:https";
import path from "node:path";
import { text } from "node:stream/consumers";
import { connect } from "node:tls";
import { sendHttp } from "../../src/programs/common/http-client.ts";
import { WireClient } from "../compat/zookeeper/client.ts";
import { Pods, type Release } from "./pods.ts";
import { joinWithOldCertificates, switchOnReadReplicas } from "./read-replica-scenarios.ts";
import { helmRelease, SECRETS } from "./releases.ts";

const BASE = { replicas: 1, bootstrap: true, shards: 0, shardReplicas: 3 };
const APP = { name: "app", permissions: [{ prefix: "app/", access: "readwrite" }] };
const PATIENT = "--command-timeout=60s";

async function startZooKeeper(values: object) {
  const release = helmRelease({ ...BASE, ...values });
  const { files } = release.zookeeper!;
  const pods = new Pods(release);
  pods.create(0);
  if ("auth" in values) await pods.logged(0, /the users are up to date/);
  mkdirSync("zookeeper");
  writeFileSync("zookeeper/users", files["zookeeper/users"] ?? "");
  const instance = pods.run(release.zookeeper!);
  await pods.until("the instance", () => instance.log().includes("serving the ZooKeeper protocol"));
  await pods.until("its probe", async () => (await fetch("http://127.0.0.1:2383/readyz")).ok);
  await pods.until("the size of the cluster", async () => {
    const metrics = await (await fetch("http://127.0.0.1:2383/metrics")).text();
    return metrics.includes("skein_zookeeper_store_left_seconds +Inf");
  });
  assert.doesNotMatch(instance.log(), /cannot compact/);
  const tls = { ca: files["tls/client/ca.crt"], servername: "skein-zookeeper" };
  return {
    open: (own = {}) => WireClient.connect(connect(2181, "127.0.0.1", { ...tls, ...own })),
    certificate: { cert: files["tls/client/tls.crt"], key: files["tls/client/tls.key"] },
  };
}

/** Each scenario creates its own pods. */
export const FEATURE_SCENARIOS: Record<string, () => Promise<void>> = {
  async "with TLS, users and encryption, a backup brings back all lost volumes"() {
    const target = path.resolve("backups");
    const values = {
      ...BASE,
      replicas: 3,
      auth: { enabled: true, users: [APP] },
      encryption: { keySecret: "data-key" },
      backup: { to: target, keySecret: "backup-key" },
      extraVolumes: [
        { name: "backups", persistentVolumeClaim: { claimName: "backups" } },
        { name: "app", secret: { secretName: "skein-user-app-tls" } },
      ],
      extraVolumeMounts: [
        { name: "backups", mountPath: target },
        { name: "app", mountPath: "/skein/tls/app" },
      ],
    };
    const release = helmRelease(values);
    const pods = new Pods(release);
    const asApp = (line: string) =>
      pods.exec(2, `skeinctl ${line} ${PATIENT}`, {
        ETCDCTL_CERT: "tls/app/tls.crt",
        ETCDCTL_KEY: "tls/app/tls.key",
      });
    const assertProtected = async (): Promise<void> => {
      assert.equal(await asApp("get app/key"), "app/key\nconfidential");
      await assert.rejects(asApp("get other"), /permission denied/);
      const dirs = [target, "pod-0/data", "pod-1/data", "pod-2/data"];
      assert.equal(spawnSync("grep", ["-r", "confidential", ...dirs]).status, 1);
    };
    // Argo CD runs the hook before anything else exists.
    await pods.hook({ ...release, hook: { ...release.hook, files: {} } }).done;
    const backup = pods.run(release.backup!);
    for (const at of [0, 1, 2]) pods.create(at);
    await pods.ready(0, 1, 2);
    await pods.logged(0, /the users are up to date/);
    await pods.until("a snapshot", () => backup.log().includes("stored a snapshot"));
    const put = await asApp("put app/key confidential -w json");
    const stored = `\nskein_backup_revision ${/"revision":(\d+)/.exec(put)![1]}\n`;
    await pods.until("the backup of the write", async () =>
      (await (await fetch("http://127.0.0.1:2382/metrics")).text()).includes(stored),
    );
    await assertProtected();

    await pods.destroy(0, 1, 2);
    for (const at of [0, 1, 2]) pods.create(at);
    await pods.logged(0, /has backups of an earlier cluster/);
    pods.apply(helmRelease({ ...values, restore: { from: `${target}-misspelt` } }));
    await pods.logged(0, /misspelt has no backup/);
    pods.apply(helmRelease({ ...values, restore: { from: target } }));
    await pods.ready(0, 1, 2);
    await assertProtected();
    await pods.until(
      "a healthy backup",
      async () => (await fetch("http://127.0.0.1:2382/health")).ok,
    );
  },

  async "without TLS, no client finds the cluster open, and upgrades take permissions away"() {
    const render = (...users: object[]) =>
      helmRelease({
        ...BASE,
        shards: 2,
        tls: { enabled: false },
        networkPolicy: { enabled: true },
        auth: {
          enabled: true,
          rootPasswordSecret: "root-password",
          users: users.map((user) => ({ passwordSecret: "app-password", ...user })),
        },
      });
    const pods = new Pods(
      render({ ...APP, permissions: [{ prefix: "", access: "read" }] }, { name: "former" }),
    );
    const as = (ETCDCTL_USER: string, line: string) =>
      pods.exec(0, `skeinctl ${line} ${PATIENT}`, {
        ETCDCTL_USER,
        ETCDCTL_PASSWORD: SECRETS["app-password"]!["password"],
      });
    pods.create(0);
    await assert.rejects(as("", "put early 1"), /user name is empty/);
    await pods.logged(0, /the users are up to date/);
    await as("app", "get other");
    await pods.exec(0, "skeinctl user add manual:secret");

    const hookOf = (release: Release) => pods.hook({ ...release, hook: release.authHook! });
    const early = hookOf(render(APP));
    await pods.until("the hook to wait", () => early.log().includes("is not deleted yet"));
    pods.apply(render(APP));
    await pods.delete(0);
    pods.create(0);
    await pods.logged(0, /the users are up to date/);
    await early.done;
    await as("app", "put app/key 1");
    await assert.rejects(as("app", "get other"), /permission denied/);
    assert.equal(await pods.exec(0, "skeinctl user list"), "app\nmanual\nroot");

    const bad = render({ name: "web", passwordSecret: "bad-password" }, { name: "app" });
    pods.apply(bad);
    await pods.delete(0);
    pods.create(0);
    await pods.logged(0, /the password of web .* has a line break/);
    await assert.rejects(as("app", "put app/key 2"), /permission denied/);
    await assert.rejects(hookOf(bad).done, /the password of web/);
  },

  "a read replica waits for the voters' limit, and has their TLS and users": switchOnReadReplicas,
  "a read replica does not join with certificates that lack its name": joinWithOldCertificates,

  async "with a bad password, a pod serves only a store that has authentication"() {
    const pods = new Pods(helmRelease(BASE));
    const upgrade = async (rootPasswordSecret: string, isServed = true): Promise<void> => {
      const release = helmRelease({ ...BASE, auth: { enabled: true, rootPasswordSecret } });
      pods.apply(release);
      await pods.delete(0);
      pods.create(0);
      const isRefused = (): boolean => pods.log(0).includes("asks for authentication");
      await pods.until("a verdict", async () => isRefused() || (await pods.probe(0, "/readyz")));
      assert.equal(!isRefused(), isServed);
      await pods.hook({ ...release, hook: release.authHook! }).done;
    };
    pods.create(0);
    await pods.ready(0);
    await assert.rejects(upgrade("bad-password", false), /has a line break/);
    await pods.logged(0, /has a line break.*will not serve/);

    await upgrade("root-password");
    await assert.rejects(upgrade("bad-password"), /has a line break/);
    await pods.logged(0, /has a line break/);
    assert.doesNotMatch(pods.log(0), /the store is open/, "the store has kept its authentication");
  },

  async "skein consul serves HTTPS, and lends no caller the rights of its certificate"() {
    const permissions = [{ prefix: "consul/kv/", access: "readwrite" }];
    const auth = {
      enabled: true,
      users: [{ name: "app", permissions, passwordSecret: "app-password" }],
    };
    const release = helmRelease({ ...BASE, auth, consul: { enabled: true, dnsUser: "app" } });
    const pods = new Pods(release);
    pods.create(0);
    await pods.logged(0, /the users are up to date/);
    mkdirSync("dns");
    writeFileSync("dns/password", release.consul!.files["dns/password"]!);
    const agent = pods.run(release.consul!);
    await pods.until("the agent", () => agent.log().includes("serving the Consul API"));
    await pods.until("its health", async () => (await fetch("http://127.0.0.1:2383/health")).ok);
    const tls = { ca: release.member.files["tls/client/ca.crt"]!, serverName: "skein-consul" };
    const put = async (token: string) =>
      (
        await sendHttp(new URL(`https://127.0.0.1:8500/v1/kv/k?token=${token}`), {
          method: "PUT",
          tls,
        })
      ).status;
    assert.equal(await put(""), 403);
    assert.equal(await put("app:app secret"), 200);
  },

  async "skein zookeeper serves only clients with a certificate"() {
    const { open, certificate } = await startZooKeeper({ zookeeper: { enabled: true } });
    await assert.rejects(open(), /closed the connection/);
    using client = await open(certificate);
    await client.ok({ op: "create", path: "/a" });
  },

  async "skein zookeeper with users requires a login, even with a certificate"() {
    const zookeeper = { enabled: true, usersSecret: "zookeeper-users" };
    const { open, certificate } = await startZooKeeper({ auth: { enabled: true }, zookeeper });
    using stranger = await open(certificate);
    assert.equal((await stranger.send({ op: "getData" })).error, -124);
    using client = await open();
    await client.ok({ op: "auth", data: "kafka:secret" });
    await client.ok({ op: "create", path: "/a" });
  },

  async "the record prevents an empty cluster until the operator asks for one"() {
    const release = helmRelease(BASE);
    const pods = new Pods(release);
    Object.assign(process.env, {
      KUBERNETES_SERVICE_HOST: "127.0.0.1",
      KUBERNETES_SERVICE_PORT: "6443",
    });
    pods.create(0);
    await pods.logged(0, /cannot GET .* at the Kubernetes API/);
    const api = await serveRecordUntilPatched(release);
    await pods.destroy(0);
    pods.create(0);
    await pods.logged(0, /this release has had a cluster since/);
    const recorded = once(api, "patched");
    await pods.exec(0, "node config/entry.mts bootstrap");
    await pods.ready(0);
    // Until the record names the new cluster, a restart waits for the operator.
    await recorded;
    process.kill(pods.processes(0)[0]!, "SIGTERM");
    await pods.logged(0, /closed etcd server[^]*ready to serve/);
  },

  async "the record keeps the only pod from serving a foreign volume, and from restoring twice"() {
    const release = helmRelease({ ...BASE, encryption: { keySecret: "data-key" } });
    const pods = new Pods(release);
    Object.assign(process.env, {
      KUBERNETES_SERVICE_HOST: "127.0.0.1",
      KUBERNETES_SERVICE_PORT: "6443",
    });
    pods.create(0);
    const api = await serveRecordUntilPatched(release);
    await pods.exec(0, "skeinctl snapshot save ../backup.db");
    await pods.delete(0);
    renameSync("pod-0/data", "first-volume");

    const restore = { from: "../backup.db" };
    pods.apply(helmRelease({ ...BASE, encryption: { keySecret: "data-key" }, restore }));
    pods.create(0);
    await once(api, "patched");
    await pods.destroy(0);
    pods.create(0);
    await pods.logged(0, /has already run with this `restore.from`/);

    await pods.delete(0);
    renameSync("first-volume", "pod-0/data");
    pods.create(0);
    await pods.logged(0, /this release has had another cluster/);
    await pods.exec(0, "node config/entry.mts trust");
    await pods.ready(0);
  },
};

/** Stands in for the API server, and keeps serving afterwards. test/hosts has a real one. */
async function serveRecordUntilPatched({ member: { files } }: Release): Promise<Server> {
  mkdirSync("api");
  writeFileSync("api/token", "token");
  writeFileSync("api/ca.crt", files["tls/server/ca.crt"]!);
  let record = "{}";
  const server = createServer(
    { cert: files["tls/server/tls.crt"], key: files["tls/server/tls.key"] },
    (request, response) => {
      void text(request).then((patch) => {
        record = patch || record;
        response.end(record);
        if (patch !== "") server.emit("patched");
      });
    },
  );
  await once(server.listen(6443, "127.0.0.1"), "patched");
  return server;
}
