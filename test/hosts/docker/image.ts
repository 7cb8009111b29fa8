/** What the image contains, and as whom it runs. */
import assert from "node:assert/strict";
import { Keys } from "../machines/keys.ts";
import { containerScenario, type DockerHost, SKEIN } from "./host.ts";

/** Node brings more than a hundred. */
const PUBLIC_CAS_MIN = 50;
/** Names of files that only a build needs. */
const BUILD_FILES = "npm npx corepack yarn* .npm _cacache node_api.h typescript rolldown *.tgz";

/** For each value of `--user`, a volume or a folder that the user may write to. */
const USERS: Readonly<Record<string, { readonly source: string; readonly prepare?: string }>> = {
  root: { source: "data" },
  "1000:1000": { source: "data" },
  "12345": { source: "data" },
  "12345:12345": { source: "/srv/data", prepare: "install -d -o 12345 -g 12345 -m 700 /srv/data" },
  nonroot: { source: "/srv/data", prepare: "install -d -o 65532 -g 65532 -m 700 /srv/data" },
};

/** Runs the scenarios that only Skein's image must pass. */
export async function imageScenarios(host: DockerHost): Promise<void> {
  const { box } = host;
  const inImage = (command: string) => box.run(`docker run --rm ${SKEIN} ${command}`);

  // The source is etcd's Dockerfile, and its base image, distroless/static.
  await containerScenario(host, "image: it has the settings of etcd's image", async () => {
    const json = await box.run(`docker image inspect --format '{{json .Config}}' ${SKEIN}`);
    const config = JSON.parse(json) as Record<string, unknown>;
    assert.equal(config["User"], "0");
    assert.equal(config["Entrypoint"] ?? null, null);
    assert.equal(config["Volumes"] ?? null, null);
    assert.deepEqual(config["Cmd"], ["/usr/local/bin/etcd"]);
    assert.deepEqual(config["ExposedPorts"], { "2379/tcp": {}, "2380/tcp": {} });
    assert.deepEqual(config["Env"], [
      "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
      "SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt",
    ]);
    assert.equal(await inImage("pwd"), "/var/lib/etcd");
  });

  await containerScenario(host, "image: it has the public CAs", async () => {
    const count = await inImage(`node -p 'tls.getCACertificates("system").length'`);
    assert.ok(Number(count) >= PUBLIC_CAS_MIN, `the image has ${count} CAs`);
  });

  await containerScenario(host, "image: no layer has what only the build needs", async () => {
    const files = await box.run(`
      mkdir -p /srv/data && cd /srv/data
      docker save ${SKEIN} | tar -x
      jq -r '.[0].Layers[]' manifest.json | xargs -n 1 tar -tf`);
    const paths = files.split("\n");
    assert.ok(paths.includes("usr/local/bin/etcd"));
    const names = BUILD_FILES.replaceAll(".", "\\.").replaceAll("*", "[^/]*").replaceAll(" ", "|");
    const unwanted = RegExp(`(^|/)(${names})/?$|^(src|build)/|^tmp/.`);
    assert.deepEqual(
      paths.filter((file) => unwanted.test(file)),
      [],
    );
  });

  await containerScenario(
    host,
    "image: any user gets compiled code, and cannot change it",
    async () => {
      const asUser = `docker run --rm --user 12345 -e NODE_DEBUG=skein`;
      for (const command of ["etcd --version", "etcdctl get --help"]) {
        const loads = await box.run(`${asUser} --read-only ${SKEIN} ${command} 2>&1`);
        assert.match(loads, /: precompiled$/m);
        assert.doesNotMatch(loads, /: compiled now$/m);
      }
      assert.equal(await box.run(`${asUser} ${SKEIN} find /usr/local -writable`), "");
    },
  );

  for (const [user, { source, prepare = "" }] of Object.entries(USERS)) {
    const name = `image: it runs as ${user}, read-only and without capabilities`;
    await containerScenario(host, name, async () => {
      await box.run(`${prepare}
        docker run --detach --name member --user ${user} --read-only --cap-drop ALL \\
          --security-opt no-new-privileges -p 127.0.0.1:2379:2379 -v ${source}:/var/lib/skein \\
          ${SKEIN} etcd --data-dir /var/lib/skein \\
          --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://127.0.0.1:2379`);
      await new Keys(box).put("key", "value");
      const get = "docker exec member etcdctl --command-timeout 60s get key --print-value-only";
      assert.equal(await box.run(get), "value");
    });
  }
}
