/** The clusters that only `skeinctl console` can show: those with mutual TLS, and those of etcd. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import path from "node:path";
import type { Page } from "playwright-core";
import { Client } from "../../src/client/index.ts";
import { issueCertificate, saveCertificate } from "../../src/platform/node/tls/generate.ts";
import { type Maker, ProcessCluster } from "../compat/cluster/processes.ts";
import { Harness } from "../compat/programs/harness.ts";
import { install, PACKAGES } from "../compat/programs/install.ts";
import { KUBECONFIG, startApiServer } from "../compat/programs/kubernetes.ts";
import { withTempDir } from "../integration/program.ts";
import { GUARD_SCENARIOS } from "./guard-scenarios.ts";
import { compareWithKubectl } from "./kubernetes-scenarios.ts";
import { fixExamination } from "./latency.ts";
import {
  confirm,
  eventually,
  go,
  logIn,
  MEMBER_FLAGS,
  PASSWORD,
  press,
  type Scenario,
  see,
  VIEWS,
  WAIT_MS,
  type World,
} from "./world.ts";

/** Starts a cluster, and passes the scenarios that are special to it to `run`. */
export type Deployment = (
  world: World,
  run: (own: readonly Scenario[]) => Promise<void>,
  isFull: boolean,
) => Promise<void>;

/** Every view loads without an error. */
async function everyView(world: World, isFull: boolean): Promise<Page> {
  const page = await world.open("keys");
  if (isFull) {
    await fixExamination(page, 500);
    await go(page, "overview");
    for (const text of [/^Slow$/, "a sync takes 500 ms"]) await see(page, text);
    await go(page, "keys");
  }
  await fixExamination(page, 1);
  await go(page, "overview");
  await see(page, "All members answer");
  await see(page, /^Measured at/);
  await see(page, "WAL sync");
  for (const view of VIEWS) {
    await go(page, view);
    if (view === "watch") await page.getByText("Live", { exact: true }).waitFor();
    await eventually(async () => assert.equal(await page.locator(".loading").count(), 0, view));
    if (isFull) await world.look(page, `view-${view}`);
    const errors = await page.locator(".unavailable strong, .notice.bad").allTextContents();
    assert.deepEqual(errors, [], view);
  }
  await page.unrouteAll();
  return page;
}

/** Adds the users root and app, as the guide to a secure cluster does. */
async function enableAuth({ auth, kv }: Client, password: string | null): Promise<void> {
  await eventually(() => kv.put("own/color", "blue"));
  for (const name of ["root", "app"]) {
    await auth.userAdd(name, password);
    await auth.roleAdd(name);
    await auth.userGrantRole(name, name);
  }
  await auth.roleGrantPermission("app", { type: "readwrite", key: "own/", prefix: true });
  await auth.enable();
}

async function seeOnlyOwnKeys(page: Page): Promise<void> {
  await go(page, "keys?key=own/color");
  await see(page, "blue");
  await page.getByRole("treeitem", { name: "color" }).waitFor();
  await go(page, "keys?key=other");
  await see(page, "The roles of app do not allow this");
}

/** One CA for clients and one for peers. Returns the flags of a member. */
async function createCertificates(file: (name: string) => string): Promise<string[]> {
  for (const [prefix, ...names] of [
    ["", "server", "root", "app"],
    ["peer-", "peer-server"],
  ]) {
    const ca = await issueCertificate({ commonName: `${prefix}ca`, days: 90, isAuthority: true });
    saveCertificate(ca, file(`${prefix}ca.crt`), file(`${prefix}ca.key`));
    for (const commonName of names) {
      const issued = await issueCertificate({ commonName, days: 90, hosts: ["127.0.0.1"] }, ca);
      saveCertificate(issued, file(`${commonName}.crt`), file(`${commonName}.key`));
    }
  }
  return ["", "peer-"].flatMap((prefix) => [
    `--${prefix}cert-file=${file(`${prefix}server.crt`)}`,
    `--${prefix}key-file=${file(`${prefix}server.key`)}`,
    `--${prefix}trusted-ca-file=${file(`${prefix}ca.crt`)}`,
    `--${prefix}client-cert-auth`,
  ]);
}

/** Mutual TLS, and users that have certificates but no passwords. CI starts only one member. */
const secureSkein: Deployment = (world, run, isFull) =>
  withTempDir(async (dir) => {
    const file = (name: string): string => path.join(dir, name);
    const flags = [...MEMBER_FLAGS, ...(await createCertificates(file))];
    const makers = Array<Maker>(isFull ? 3 : 1).fill("skein");
    const cluster = await ProcessCluster.start(makers, { scheme: "https", flags });
    const origin = `https://${cluster.members[0]!.endpoint}`;
    const as = (user: string) => ({
      endpoints: [origin],
      tls: { caFile: file("ca.crt"), certFile: file(`${user}.crt`), keyFile: file(`${user}.key`) },
    });
    const readOnly = async (): Promise<void> => {
      const page = await world.open("keys");
      await seeOnlyOwnKeys(page);
      await see(page, "Read-only");
      await assert.rejects(world.put("own/color", "red"), /read-only/);
      await go(page, "keys?key=own/color");
      assert.ok(await page.getByRole("button", { name: "Edit" }).isDisabled());
      await world.look(page, "read-only");
    };
    const builtIn = async (): Promise<void> => {
      const clientCertificates = [
        { origin, certPath: file("root.crt"), keyPath: file("root.key") },
      ];
      const page = await world.browser.newPage({ clientCertificates, ignoreHTTPSErrors: true });
      await page.goto(`${origin}/console/`);
      await see(page, `skeinctl console --endpoints ${origin}`);
      await world.look(page, "built-in");
    };
    try {
      await using client = new Client({ ...as("root"), timeoutMs: WAIT_MS });
      await enableAuth(client, null);
      await world.through(as("root"), () =>
        run([
          { name: "every view", isInCi: true, run: () => everyView(world, isFull) },
          {
            name: "one prefix, read-only",
            run: () => world.through(as("app"), readOnly, "--read-only"),
          },
          { name: "the built-in console names the command", run: builtIn },
          ...GUARD_SCENARIOS,
        ]),
      );
    } finally {
      await cluster.stop();
    }
  });

/** etcd with kubeadm's flags and certificates, under an API server. */
const kubernetes: Deployment = async (world, run) => {
  const harness = new Harness("etcd", install(PACKAGES.kubernetes));
  const pki = (name: string): string => path.join(harness.dir, "etc/kubernetes/pki/etcd", name);
  const tls = {
    caFile: pki("ca.crt"),
    certFile: pki("healthcheck-client.crt"),
    keyFile: pki("healthcheck-client.key"),
  };
  const kubectl = (...args: string[]) => harness.run("kubectl", KUBECONFIG, ...args);
  try {
    await startApiServer(harness);
    const { members } = await harness.client.cluster.memberList();
    await world.through({ endpoints: members[0]!.clientURLs, tls }, () =>
      run([
        { name: "every view", run: () => everyView(world, true) },
        {
          name: "objects as kubectl shows them",
          run: async () => compareWithKubectl(await world.open("keys"), kubectl),
        },
      ]),
    );
  } finally {
    await harness.stop();
    rmSync(harness.dir, { recursive: true, force: true });
  }
};

/** Three members of an older etcd, with passwords. */
async function olderEtcd(world: World, maker: Maker): Promise<void> {
  const cluster = await ProcessCluster.start([maker, maker, maker], { flags: MEMBER_FLAGS });
  const endpoints = cluster.members.map(({ endpoint }) => endpoint);
  try {
    await using client = new Client({ endpoints });
    await enableAuth(client, PASSWORD);
    await world.through({ endpoints: endpoints.slice(0, 1) }, async () => {
      const page = await world.open("overview");
      await logIn(page, "app", PASSWORD);
      await see(page, /^3 \/ 3$/);
      await world.look(page, `${maker}-one-endpoint`);
      // Some releases of etcd answer like this.
      const json = { code: 7, message: "etcdserver: permission denied" };
      await page.route("**/maintenance/status", (route) => route.fulfill({ status: 403, json }));
      await see(page, "Permission denied");
      await seeOnlyOwnKeys(page);
    });
    await world.through({ endpoints, auth: { username: "root", password: PASSWORD } }, async () => {
      const page = await everyView(world, false);
      // This makes skeinctl's token invalid.
      await world.call("auth/user/changepw", { name: "root", password: PASSWORD });
      const row = (text: string) => page.getByRole("row").filter({ hasText: text }).first();
      const follower = await row("Follower").locator("td.mono").innerText();
      await press(page, "Make leader", follower);
      await confirm(page);
      await row(follower).getByText("Leader", { exact: true }).waitFor();
      const own = await row("this member").innerText();
      const lost = cluster.members.find(({ endpoint }) => own.includes(endpoint))!;
      await cluster.end(lost, "SIGKILL");
      await row(lost.endpoint).getByText("Unreachable").waitFor();
      await cluster.stop();
      await see(page, "skeinctl console cannot reach");
    });
  } finally {
    await cluster.stop();
  }
}

export const DEPLOYMENTS = { secure: secureSkein, kubernetes };

export const ETCD_SCENARIOS: readonly Scenario[] = (["etcd-3.5", "etcd-3.6"] as const).map(
  (maker) => ({
    name: `${maker} with passwords; a member is lost`,
    run: (world) => olderEtcd(world, maker),
  }),
);
