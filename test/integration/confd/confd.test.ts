import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import fs from "node:fs";
import http from "node:http";
import { tmpdir } from "node:os";
import path from "node:path";
import { test, type TestContext } from "node:test";
import { testCluster, testMember } from "../../../src/embed/testing.ts";
import { eventually } from "../../until.ts";
import { cleanEnv, Program, spawnServer } from "../program.ts";

const HAS_NGINX = spawnSync("nginx", ["-v"]).status === 0;

/** A confd directory with one resource. `DIR` stands for its path. */
function confdir(t: TestContext, template: string, settings: string) {
  const dir = fs.mkdtempSync(path.join(tmpdir(), "skein-confd-"));
  const programs: Program[] = [];
  t.after(async () => {
    for (const program of programs) program.kill("SIGKILL");
    await Promise.all(programs.map((program) => program.exited));
    fs.rmSync(dir, { recursive: true, force: true });
  });
  const write = (name: string, text: string): void => {
    fs.mkdirSync(path.dirname(path.join(dir, name)), { recursive: true });
    fs.writeFileSync(path.join(dir, name), text.replaceAll("DIR", dir));
  };
  const read = (name: string): string =>
    fs.existsSync(path.join(dir, name)) ? fs.readFileSync(path.join(dir, name), "utf8") : "";
  const own = (program: Program): Program => programs[programs.push(program) - 1]!;
  const confd = (...args: string[]): Program =>
    own(spawnServer(["confd", "-confdir", dir, "-config-file", `${dir}/confd.toml`, ...args]));
  write("templates/t.tmpl", template);
  write("conf.d/r.toml", `[template]\nsrc = "t.tmpl"\ndest = "DIR/out"\n${settings}`);
  return { dir, write, read, own, confd };
}

function untilEqual(get: () => unknown, wanted: unknown): Promise<void> {
  const retryOn = (error: unknown): boolean => error instanceof assert.AssertionError;
  return eventually(async () => assert.equal(await get(), wanted), { retryOn });
}

async function listenerUrl(program: Program): Promise<string> {
  const pattern = /"address":"([^"]+)"/;
  await program.saw(pattern);
  return `http://${pattern.exec(program.stderr)![1]}`;
}

test("--onetime changes a file only if it differs, and --noop only shows how", async (t) => {
  const { client, endpoints } = await testMember(t);
  const settings = 'keys = ["/a"]\nmode = "0640"\nreload_cmd = "echo >> DIR/reloads"';
  const { dir, write, read, confd } = confdir(t, '\n{{getv "/a"}}\n', settings);
  write("confd.toml", `nodes = ["${endpoints[0]}"]\nprefix = "/prod"`);
  const once = async (code: number, ...args: string[]): Promise<Program> => {
    const program = confd("-onetime", ...args);
    assert.equal((await program.exited).code, code, program.stderr);
    return program;
  };
  write("out", "\nold\n");
  assert.match((await once(1)).stderr, /t\.tmpl:2: error calling getv: key does not exist: \/a/);
  await client.kv.put("/prod/a", "né");
  await client.kv.put("/prod/a/guest/../../a", "forged");
  assert.match((await once(0, "-noop")).stdout, /-> mode 0640[^]*\n-old\n\+né\n$/);
  assert.equal(read("out"), "\nold\n");
  const before = fs.statSync(`${dir}/out`);
  await once(0);
  const after = fs.statSync(`${dir}/out`);
  assert.equal(read("out"), "\nné\n");
  assert.equal(after.mode & 0o777, 0o640);
  assert.notEqual(after.ino, before.ino, "the file is replaced, not rewritten");
  await once(0);
  assert.equal(read("reloads"), "\n");
});

test("a new file obeys the umask, and a replaced file keeps its owner and mode", async (t) => {
  const { client, endpoints } = await testMember(t);
  const { dir, read, confd } = confdir(t, '{{getv "/password"}}', 'keys = ["/password"]');
  const render = async (password: string): Promise<fs.Stats> => {
    await client.kv.put("/password", password);
    const umask = process.umask(0o077);
    const program = confd("-onetime", "-node", endpoints[0]!);
    process.umask(umask);
    assert.equal((await program.exited).code, 0, program.stderr);
    assert.equal(read("out"), password);
    return fs.statSync(`${dir}/out`);
  };
  assert.equal((await render("first")).mode & 0o777, 0o600);
  // Only root can give a file away.
  if (process.geteuid!() === 0) fs.chownSync(`${dir}/out`, 1234, 5678);
  fs.chmodSync(`${dir}/out`, 0o640);
  const before = fs.statSync(`${dir}/out`);
  const after = await render("second");
  assert.equal(after.mode, before.mode);
  assert.equal(after.uid, before.uid);
  assert.equal(after.gid, before.gid);
});

test("--watch survives the loss of each member, and a signal lets a reload finish", async (t) => {
  const cluster = await testCluster(t);
  const reload = "touch DIR/began; while [ -e DIR/hold ]; do sleep 0.05; done; cp DIR/out DIR/live";
  const settings = `keys = ["/a"]\nreload_cmd = "${reload}"`;
  const { dir, write, read, confd } = confdir(t, '{{getv "/a" "none"}}', settings);
  const nodes = cluster.endpoints.flatMap((endpoint) => ["-node", endpoint]);
  const program = confd("-watch", ...nodes, "--metrics-addr", "127.0.0.1:0");
  await untilEqual(() => read("live"), "none");
  for (const member of cluster.members) {
    await member.stop();
    await untilEqual(() => cluster.client.kv.put("/a", member.name).then(Boolean, String), true);
    await untilEqual(() => read("live"), member.name);
    await member.start();
  }
  const url = await listenerUrl(program);
  const metrics = async (): Promise<string> => (await fetch(`${url}/metrics`)).text();
  await untilEqual(async () => /passes_total\{.*result="updated"\} 4/.test(await metrics()), true);
  await untilEqual(async () => (await fetch(`${url}/health`)).status, 200);
  write("hold", "");
  fs.rmSync(`${dir}/began`);
  await cluster.client.kv.put("/a", "last");
  await untilEqual(() => fs.existsSync(`${dir}/began`), true);
  program.child.kill("SIGTERM");
  await program.saw(/shutting down/);
  assert.equal((await fetch(`${url}/metrics`)).status, 200);
  fs.rmSync(`${dir}/hold`);
  assert.equal((await program.exited).signal, "SIGTERM");
  assert.equal(read("live"), "last");
});

test("nginx follows its upstreams", { skip: !HAS_NGINX && "needs nginx" }, async (t) => {
  const { client, endpoints } = await testMember(t);
  const temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
  const template = `pid DIR/pid; daemon off; events {}
    http { access_log off; ${temporary.map((name) => `${name}_temp_path DIR/tmp;`).join(" ")}
      upstream app { {{range getvs "/up/*"}}server {{.}};{{else}}server 127.0.0.1:1;{{end}} }
      server { listen unix:DIR/socket; location / { proxy_pass http://app; } } }`;
  const settings = `keys = ["/up"]
    check_cmd = "nginx -e stderr -t -c {{.src}}"
    reload_cmd = "[ ! -s DIR/pid ] || nginx -e stderr -c DIR/out -s reload"`;
  const { dir, read, own, confd } = confdir(t, template, settings);
  const program = confd("-watch", "-node", endpoints[0]!, "--metrics-addr", "127.0.0.1:0");
  const url = await listenerUrl(program);
  await untilEqual(
    async () => (await (await fetch(`${url}/metrics`)).text()).includes("updated"),
    true,
  );
  own(new Program(["nginx", "-e", "stderr", "-c", `${dir}/out`], cleanEnv(), dir));
  const status = (): Promise<unknown> =>
    new Promise((resolve) => {
      const options = { socketPath: `${dir}/socket`, path: "/version", agent: false };
      http.get(options, (response) => resolve(response.resume().statusCode)).on("error", resolve);
    });
  await untilEqual(status, 502);
  // The member's own HTTP port is the upstream.
  await client.kv.put("/up/1", new URL(endpoints[0]!).host);
  await untilEqual(status, 200);
  const good = read("out");
  await client.kv.put("/up/2", "127.0.0.1:1 nonsense");
  await program.saw(/check_cmd failed.*invalid parameter/);
  assert.equal(read("out"), good);
  assert.equal(await status(), 200);
  assert.equal((await fetch(`${url}/health`)).status, 503);
  await client.kv.delete("/up/", { prefix: true });
  await untilEqual(status, 502);
  await untilEqual(() => fs.readdirSync(dir).some((name) => name.startsWith(".out")), false);
});

test("--backend metad renders /self, past a node that is down", async (t) => {
  const { client, endpoints } = await testMember(t);
  const { dir, read, own, confd } = confdir(t, '{{getv "/self/n/ip" "-"}}', 'keys = ["/self/n"]');
  const listeners = ["--listen", "127.0.0.1:0", "--listen-manage", `unix://${dir}/manage`];
  const metad = own(
    spawnServer(["metad", "--prefix=/", "--endpoints", endpoints[0]!, ...listeners]),
  );
  const address = new URL(await listenerUrl(metad)).host;
  confd("-watch", "-backend", "metad", "-node", "127.0.0.1:1", "-node", address);
  await untilEqual(() => read("out"), "-");
  const mapping = { socketPath: `${dir}/manage`, method: "PUT", path: "/v1/mapping", agent: false };
  http.request(mapping, (reply) => reply.resume()).end('{"127.0.0.1":{"n":"/nodes/1"}}');
  for (const ip of ["10.0.0.1", "10.0.0.2"]) {
    await client.kv.put("/nodes/1/ip", ip);
    await untilEqual(() => read("out"), ip);
  }
});

test("--backend etcd reads v2 keys, with --watch and with --interval", async (t) => {
  const { endpoints } = await testMember(t);
  const proxy = spawnServer([
    "v2-proxy",
    "--endpoints",
    endpoints[0]!,
    "--listen-addr",
    "127.0.0.1:0",
  ]);
  t.after(() => proxy.kill("SIGKILL"));
  const url = await listenerUrl(proxy);
  const directories = [["-watch"], ["-interval", "1"]].map((mode) => {
    const directory = confdir(t, '{{getvs "/*/*"}}', 'keys = ["/a", "/b", "/_h"]');
    directory.confd(...mode, "-backend", "etcd", "-node", url);
    return directory;
  });
  for (const { read } of directories) await untilEqual(() => read("out"), "[]");
  for (const name of ["c", "a", "b", "_h"]) {
    const body = new URLSearchParams({ value: name });
    await fetch(`${url}/v2/keys/${name}/x`, { method: "PUT", body });
  }
  for (const { read } of directories) await untilEqual(() => read("out"), "[_h a b]");
});
