// Unmodified programs that speak Consul's protocols. The cluster has authentication enabled.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, rmSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import type { ConsulHttp } from "../../integration/consul/http.ts";
import { freePort, freePorts } from "../../integration/server-process.ts";
import { build, MAVEN_COPY } from "../clients/programs.ts";
import { oracleCacheDir } from "../oracles/oracles.ts";
import { APP_USER, Harness } from "../programs/harness.ts";
import { install, PACKAGES } from "../programs/install.ts";
import { patroniPair } from "../programs/patroni.ts";
import { vaultPair } from "../programs/vault.ts";
import { consulPath, startConsul } from "./servers.ts";

const TOKEN = `${APP_USER.username}:${APP_USER.password}`;
const TEMPLATE_VERSION = "v0.41.1";
/** Longer than the lease of an agent, so that a lock which a restart has doomed is gone. */
const AFTER_RESTART_MS = 15_000;

interface Scene {
  readonly harness: Harness;
  readonly http: ConsulHttp;
  readonly dnsPort: number;
  readonly restartAgent: () => Promise<void>;
}

/** Registers the agent's own port as a healthy instance. Returns a function that fails it. */
async function register({ http }: Scene, Name: string, ...Tags: string[]) {
  const Port = Number(http.address.split(":")[1]);
  const Check = { TTL: "1h", Status: "passing" };
  await http.ok("PUT agent/service/register", { Name, Tags, Port, Check });
  return () => http.ok(`PUT agent/check/fail/service:${Name}`);
}

function shows({ harness }: Scene, port: number, target: string, part: string): Promise<unknown> {
  return harness.until(part, async () =>
    (await (await fetch(`http://127.0.0.1:${port}${target}`)).text()).includes(part),
  );
}

async function dig(scene: Scene): Promise<void> {
  const ask = (...args: string[]) =>
    scene.harness.run("dig", "@127.0.0.1", "-p", String(scene.dnsPort), ...args);
  const fail = await register(scene, "dug", "v1");
  assert.equal(await ask("+short", "v1.dug.service.consul"), "127.0.0.1");
  assert.match(
    await ask("+tcp", "dug.service.consul", "SRV"),
    /SRV\s+1 1 \d+ a.node.dc1.consul.[^]*A\s+127.0.0.1/,
  );
  await fail();
  assert.match(await ask("dug.service.consul"), /NXDOMAIN[^]*SOA/);
  for (let at = 0; at < 50; at++)
    await scene.http.ok("PUT agent/service/register", {
      Name: "many",
      ID: `${at}`,
      Address: `10.0.0.${at}`,
    });
  assert.match(await ask("+noedns", "many.service.consul"), /ANSWER: 3,/);
  assert.match(await ask("+ignore", "many.service.consul"), /ANSWER: 50/);
  assert.match(await ask("+edns=1", "+noednsnegotiation", "many.service.consul"), /BADVERS/);
}

/** With default resolvers it serves a large service. With 8,192 bytes it finds all instances. */
async function haproxy(scene: Scene): Promise<void> {
  const { harness, http, dnsPort } = scene;
  const [port, Port] = await freePorts(2);
  const addresses = Array.from({ length: 100 }, (_, at) => `127.0.1.${at + 1}`);
  for (const Address of addresses)
    await http.ok("PUT agent/service/register", { Name: "big", ID: Address, Address, Port });
  harness.write(
    "haproxy.cfg",
    `global
      maxconn 100
    defaults
      mode http
    resolvers plain
      nameserver consul 127.0.0.1:${dnsPort}
    resolvers large
      nameserver consul 127.0.0.1:${dnsPort}
      accepted_payload_size 8192
    frontend instances
      bind ${addresses.map((each) => `${each}:${Port}`).join()}
      http-request return content-type text/plain lf-string "%[nbsrv(srv)] are up"
    listen front
      bind 127.0.0.1:${port}
      server-template a 5 big.service.consul:${Port} resolvers plain init-addr none
    backend srv
      server-template s 110 _big._tcp.service.consul resolvers large init-addr none\n`,
  );
  harness.start("haproxy", ["haproxy", "-db", "-f", "haproxy.cfg"]);
  await shows(scene, port, "/", "100 are up");
  await http.ok(`PUT agent/service/deregister/${addresses[0]}`);
  await shows(scene, port, "/", "99 are up");
  await harness.kill("haproxy");
}

/** Waits until the service has exactly one healthy instance with this tag. */
function hasOne({ harness, http }: Scene, name: string, tag: string): Promise<unknown> {
  return harness.until(
    `${tag}.${name}`,
    async () => (await http.ok(`GET health/service/${name}?passing&tag=${tag}`)).length === 1,
  );
}

async function vault(scene: Scene): Promise<void> {
  const { harness, http, restartAgent } = scene;
  await vaultPair(harness, { consul: { address: http.address, token: TOKEN } }, restartAgent);
  await hasOne(scene, "vault", "active");
  await harness.kill("standby");
}

async function patroni(scene: Scene): Promise<void> {
  const { harness, http, restartAgent } = scene;
  const consul = { host: http.address, token: TOKEN, register_service: true };
  await patroniPair(harness, { consul }, "consul/kv/service/pair/leader", restartAgent);
  await hasOne(scene, "pair", "primary");
  await harness.kill("second");
}

async function commandLine({ harness, http }: Scene): Promise<void> {
  const consul = (...args: string[]) =>
    harness.run(
      "env",
      `CONSUL_HTTP_ADDR=${http.address}`,
      `CONSUL_HTTP_TOKEN=${TOKEN}`,
      consulPath(),
      ...args,
    );
  await consul("kv", "put", "-flags=7", "cli/a", "1");
  harness.write("export", await consul("kv", "export", "cli/"));
  await consul("kv", "delete", "-recurse", "cli/");
  await assert.rejects(consul("kv", "get", "cli/a"), /No key exists/);
  await consul("kv", "import", "@export");
  assert.match(await consul("kv", "get", "-detailed", "cli/a"), /Flags\s+7[^]*Value\s+1/);
  assert.match(await consul("members"), /^a .* alive/m);
  assert.match(await consul("reload"), /reload triggered/);
  await assert.rejects(consul("force-leave", "nobody"), /No node found/);
  await Promise.all(
    [1, 2, 3].map(() => consul("lock", "job", "echo in >>turns; sleep 0.3; echo out >>turns")),
  );
  assert.equal(harness.read("turns"), "in\nout\n".repeat(3));
}

async function template(scene: Scene): Promise<void> {
  const { harness, http } = scene;
  const GOBIN = path.join(oracleCacheDir(), `consul-template-${TEMPLATE_VERSION}`);
  const program = path.join(GOBIN, "consul-template");
  if (!existsSync(program)) {
    execFileSync("go", ["install", `github.com/hashicorp/consul-template@${TEMPLATE_VERSION}`], {
      env: { ...process.env, GOBIN },
    });
  }
  const renders = (text: string) => harness.until(text, () => harness.read("out") === text);
  const fail = await register(scene, "listed");
  harness.write(
    "in",
    '{{keyOrDefault "t/a" "-"}} {{len (tree "t/")}} {{range service "listed"}}{{.Address}}{{end}}',
  );
  harness.start("template", [
    program,
    `-consul-addr=${http.address}`,
    `-consul-token=${TOKEN}`,
    "-template=in:out",
  ]);
  await renders("- 0 127.0.0.1");
  await http.ok("PUT kv/t/a", "x");
  await renders("x 1 127.0.0.1");
  await Promise.all([http.ok("DELETE kv/t/a"), fail()]);
  await renders("- 0 ");
  await harness.kill("template");
}

async function prometheus(scene: Scene): Promise<void> {
  const { harness, http } = scene;
  const port = await freePort();
  const discovery = {
    server: http.address,
    token: TOKEN,
    tags: ["metrics"],
    refresh_interval: "1s",
  };
  harness.write("prometheus.yml", {
    scrape_configs: [{ job_name: "j", scrape_interval: "1s", consul_sd_configs: [discovery] }],
  });
  harness.start("prometheus", [
    path.join(install(PACKAGES.prometheus), "prometheus"),
    `--web.listen-address=127.0.0.1:${port}`,
  ]);
  await register(scene, "scraped", "metrics");
  await shows(scene, port, "/api/v1/query?query=skein_consul_up", '"1"]');
  await http.ok("PUT agent/service/deregister/scraped");
  await shows(scene, port, "/api/v1/targets", '"activeTargets":[]');
  await harness.kill("prometheus");
}

async function traefik(scene: Scene): Promise<void> {
  const { harness, http } = scene;
  const port = await freePort();
  const endpoint = { address: http.address, token: TOKEN };
  await http.ok("PUT kv/traefik/http/middlewares/m/replacePath/path", "/health");
  harness.write("traefik.yml", {
    global: { checkNewVersion: false },
    entryPoints: { web: { address: `127.0.0.1:${port}` } },
    providers: {
      consulCatalog: { endpoint, watch: true, exposedByDefault: false },
      consul: { endpoints: [http.address], token: TOKEN },
    },
  });
  harness.start("traefik", [
    path.join(install(PACKAGES.traefik), "traefik"),
    "--configFile=traefik.yml",
  ]);
  const router = "traefik.http.routers.r";
  const fail = await register(
    scene,
    "routed",
    "traefik.enable=true",
    `${router}.rule=Path(\`/x\`)`,
    `${router}.middlewares=m@consul`,
  );
  await shows(scene, port, "/x", '"health":"true"');
  await fail();
  await shows(scene, port, "/x", "404 page not found");
  await harness.kill("traefik");
}

/** `front` has a TTL check, and `back` an HTTP check. */
async function spring(scene: Scene): Promise<void> {
  const { harness, http } = scene;
  const dir = build("../consul/spring", [
    ["mvn", "-q", "-B", MAVEN_COPY, "-DincludeScope=runtime", "-DoutputDirectory=jars"],
    ["javac", "--release=25", "-cp", "jars/*", "-d", "classes", "App.java"],
  ]);
  const java = [
    "java",
    "-XX:TieredStopAtLevel=1",
    "-cp",
    `${dir}/jars/*:${dir}/classes`,
    "app.App",
  ];
  const [front, back] = await freePorts(2);
  await http.ok("PUT kv/config/front/greeting", "hello");
  for (const [name, port] of Object.entries({ front, back })) {
    const settings = [
      `port=${http.address.split(":")[1]}`,
      `config.acl-token=${TOKEN}`,
      `discovery.acl-token=${TOKEN}`,
      "config.watch.wait-time=1",
      "discovery.hostname=127.0.0.1",
      "discovery.query-passing=true",
      "discovery.health-check-interval=1s",
      `discovery.heartbeat.enabled=${name === "front"}`,
    ].map((each) => `--spring.cloud.consul.${each}`);
    const own = [
      `--spring.application.name=${name}`,
      "--server.address=127.0.0.1",
      `--server.port=${port}`,
    ];
    harness.start(name, [...java, ...own, "--spring.config.import=consul:", ...settings]);
  }
  await shows(scene, front, "/", `hello [${back}]`);
  await harness.until(
    "a heartbeat",
    async () => (await http.ok("GET health/service/front?passing")).length === 1,
  );
  await http.ok("PUT kv/config/front/greeting", "changed");
  await harness.kill("back");
  await shows(scene, front, "/", "changed []");
  await harness.kill("front");
}

/** `--only REGEX` selects scenarios. They need dig, HAProxy, Go, Maven and micromamba. */
export async function run({ args }: LongOptions): Promise<LongResult> {
  const { only } = parseArgs({
    args: [...args],
    options: { only: { type: "string", default: "" } },
  }).values;
  const scenarios = [
    dig,
    haproxy,
    commandLine,
    prometheus,
    traefik,
    template,
    spring,
    vault,
    patroni,
  ].filter(({ name }) => new RegExp(only).test(name));
  const bins = [install(PACKAGES.consul)];
  if (scenarios.includes(vault)) bins.push(install(PACKAGES.vault));
  if (scenarios.includes(patroni)) bins.push(install(PACKAGES.python));
  const harness = new Harness("skein", bins.join(":"));
  try {
    using agent = await startConsul(
      await harness.startClusterWithAuth(""),
      `--user=${TOKEN}`,
      `--dns-user=${TOKEN}`,
    );
    const restartAgent = () => agent.restart("SIGTERM").then(() => sleep(AFTER_RESTART_MS));
    console.log(`after a failure, the logs are in ${harness.dir}`);
    for (const scenario of scenarios) {
      await scenario({ harness, http: agent.http.as(TOKEN), dnsPort: agent.dnsPort, restartAgent });
      console.log(`ok ${scenario.name}`);
    }
  } finally {
    await harness.stop();
  }
  rmSync(harness.dir, { recursive: true, force: true });
  return { passed: scenarios.length, failed: 0 };
}
