// The tests of two client libraries, unchanged, with our server in place of their own.
import assert from "node:assert/strict";
import path from "node:path";
import { issueCertificate } from "../../../src/platform/node/tls/generate.ts";
import { cleanEnv, Program } from "../../integration/program.ts";
import { freePorts } from "../../integration/server-process.ts";
import { build } from "../clients/programs.ts";
import type { Scene } from "./applications.ts";
import { ARTIFACTS, javaWith } from "./java.ts";
import { SUPER_LOGIN } from "./servers.ts";

/** A run of tests that takes longer hangs. */
const LIMIT_SECONDS = 1200;
const PYTHON_PACKAGES = [
  ...["kazoo==2.11.0", "pure-sasl==0.6.2"],
  ...["pytest==9.2.0", "pytest-timeout==2.4.0", "objgraph==3.7.0"],
];
/** Tests of features that we lack, and repetitions of other tests on another event loop. */
const KAZOO_LEFT_OUT = ["TestReconfig", "TestReadOnlyMode", "GSSAPI", "gevent", "eventlet"];
/** The tests mostly sleep, so these lists run side by side, each on its own tree. */
const CURATOR_CLASSES = [
  ["imps.TestFramework", "imps.TestTransactionsNew", "imps.TestCreate"],
  ["imps.TestWatchesBuilder"],
  ["recipes.cache.TestCuratorCache"],
  ["recipes.locks.TestInterProcessMutex", "recipes.locks.TestInterProcessReadWriteLock"],
  ["recipes.leader.TestLeaderSelector", "recipes.barriers.TestDistributedBarrier"],
  ["recipes.nodes.TestPersistentEphemeralNode", "recipes.atomic.TestDistributedAtomicLong"],
];
/** Nothing runs beside these classes, because they can fail on a busy machine with any server. */
const CURATOR_CLASSES_ALONE = [
  // It waits only milliseconds for a node to expire.
  "imps.TestTtlNodes",
  // `testKilledSession` needs its old session to stay open. If the thread that injects the expiry
  // is preempted, the client closes that session, and the ephemeral node is deleted too early.
  "recipes.cache.TestTreeCache",
];
/**
 * By default, a server removes no container during a run. `testLeaderNodeDeleteOnInterrupt` lists
 * an empty container, so it fails on any server whose check falls into that test.
 */
const CHECK_INTERVAL_DEFAULT = "1h";
/** These classes set how often their own server removes containers and TTL nodes. */
const CHECK_INTERVALS: Readonly<Record<string, string>> = {
  "imps.TestFramework": "1s",
  "imps.TestTtlNodes": "1ms",
  "recipes.locks.TestInterProcessMutex": "1s",
};

/** Prints the lines that match `summary`. Returns whether the tests have passed. */
async function passes({ harness }: Scene, command: string[], summary: RegExp, env = {}) {
  const program = new Program(
    ["timeout", `${LIMIT_SECONDS}`, ...command],
    cleanEnv(env),
    harness.dir,
  );
  const { code } = await program.exited;
  harness.write(`tests-${program.child.pid}.log`, program.stdout + program.stderr);
  for (const line of program.stdout.split("\n")) if (summary.test(line)) console.log(line);
  if (code !== 0) console.log(`exit code ${code}; see tests-${program.child.pid}.log`);
  return code === 0;
}

/** kazoo's tests on three instances, with SASL and TLS. `tests` are patterns for pytest's `-k`. */
export async function kazoo(scene: Scene, tests: readonly string[]): Promise<void> {
  const { harness, serve } = scene;
  const install = ["-m", "pip", "install", "-qq", "--target", ".", ...PYTHON_PACKAGES];
  const dir = build("../zookeeper/kazoo", [["python3", ...install]], PYTHON_PACKAGES.join());
  const authority = await issueCertificate({ commonName: "ca", days: 1, isAuthority: true });
  const { cert, key } = await issueCertificate({ hosts: ["127.0.0.1"], days: 1 }, authority);
  const tls = Object.entries({ cert, key, "trusted-ca": authority.cert }).map(([name, pem]) => {
    harness.write(name, pem);
    return `--${name}-file=${path.join(harness.dir, name)}`;
  });
  const [tlsPort, ...relayPorts] = await freePorts(4);
  const secure = await serve("kazoo", 1, `--secure-listen-addr=127.0.0.1:${tlsPort}`, ...tls);
  const env = {
    CI: "",
    PYTHONPATH: dir,
    TARGET_PORTS: [...secure, ...(await serve("kazoo", 2))].map(({ port }) => port).join(),
    RELAY_PORTS: relayPorts.join(),
    TLS_PORT: `${tlsPort}`,
    CLIENT_KEY: "key",
    CLIENT_CERT: "cert",
    CA_CERT: "trusted-ca",
  };
  const selection = tests.join(" or ") || `not (${KAZOO_LEFT_OUT.join(" or ")})`;
  const pytest = ["python3", "-m", "pytest", "-q", "-rfEs", "-p", "relays", "--timeout=120"];
  const command = [...pytest, "--pyargs", "kazoo.tests", "-k", selection];
  assert.ok(await passes(scene, command, /^(FAILED|ERROR \S+::|SKIPPED|\d+ (passed|failed))/, env));
}

/** Classes of Curator's tests. `tests` are names such as `imps.TestCreate#testCreate`. */
export async function curator(scene: Scene, tests: readonly string[]): Promise<void> {
  const java = javaWith(ARTIFACTS.curator, "curator/TestingServer.java");
  const run = async (names: readonly string[], at: number): Promise<boolean> => {
    const interval = CHECK_INTERVALS[names[0].split("#")[0]] ?? CHECK_INTERVAL_DEFAULT;
    const limits = ["--min-session-timeout=1s", `--container-check-interval=${interval}`];
    const [{ port }] = await scene.serve(`curator-${at}`, 1, ...limits);
    const command = [
      ...[...java, `-Dtarget.port=${port}`, `-Dtarget.login=${SUPER_LOGIN}`],
      ...["org.junit.platform.console.ConsoleLauncher", "execute", "--fail-if-no-tests"],
      ...names.map(
        (name) => `-${name.includes("#") ? "m" : "c"}=org.apache.curator.framework.${name}`,
      ),
    ];
    return passes(scene, command, /MethodSource|=> |tests (successful|failed)/);
  };
  const lists = tests.length > 0 ? tests.map((name) => [name]) : CURATOR_CLASSES;
  const results = await Promise.all(lists.map(run));
  if (tests.length === 0) {
    for (const name of CURATOR_CLASSES_ALONE) results.push(await run([name], results.length));
  }
  assert.ok(results.every(Boolean));
}
