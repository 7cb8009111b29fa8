/** What Helm renders from the chart, alone and as a subchart. Helm must be on the PATH. */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { cpSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { parse, parseAllDocuments } from "yaml";
import { withTempDir } from "../integration/program.ts";
import { CHART } from "./releases.ts";

/** The package of Helm, for `install`. */
export const HELM = { conda: ["kubernetes-helm=4.2.0"] };

/** All features that need no custom resources. */
export const FEATURES = [
  "antiAffinity=required,networkPolicy.enabled=true,encryption.keySecret=k,podLabels.team=a",
  "auth.enabled=true,auth.rootPasswordSecret=r,auth.users[0].name=app,auth.users[0].passwordSecret=p",
  "backup.to=s3://bucket/a,backup.credentialsSecret=c,backup.keySecret=b,restore.from=s3://bucket/a",
  "consul.enabled=true,zookeeper.enabled=true,zookeeper.usersSecret=users,commonLabels.cost=b",
].join();
/** The values for Secrets that the operator has created. */
export const OWN_SECRETS = "tls.serverSecret=a,tls.peerSecret=b,tls.clientSecret=c";
/** Every kind of object, and no key that Helm would have to generate. */
const EVERYTHING = [
  FEATURES,
  "serviceMonitor.enabled=true,tls.certManager.enabled=true,readReplicas=2",
].join();
/** The longest name of a release that Helm accepts. */
const LONG_RELEASE = "r".repeat(53);

/** Each would otherwise be ignored, or hide the members' data. */
const REFUSED = [
  "replicas=0",
  "replicas=12",
  "replicas=null",
  "readReplicas=-1",
  "readReplicas=51",
  "readReplicas=1,shards=8",
  "readReplicas=1,extraArgs={--max-learners=3}",
  "readReplicas=1,extraArgs={--learner-auto-promote}",
  "readReplicas=1,extraArgs={--standby-of=https://primary:2379}",
  "readReplicas=1,extraEnv[0].name=ETCD_LEARNER_AUTO_PROMOTE",
  "readReplicas=1,extraEnv[0].name=ETCD_FEDERATION_NAME",
  "rememberCluster=null",
  "serviceAccount.name=own,serviceAccount.annotations.role=a",
  "storage.size=8GB",
  "storage.existingClaim=shared",
  "image.repository=skein:1",
  "rejoin={skein1}",
  "paused={skein1}",
  "fullnameOverride=a.b",
  "service.nodePort=30000",
  "podSecurityContext.runAsUser=0",
  "podSecurityContext=null",
  "volumePermissions.enabled=true,podSecurityContext.runAsUser=null",
  `${OWN_SECRETS},tls.peerSecret=a,auth.enabled=true`,
  "tls.peerSecret=b",
  "auth.users[0].name=app",
  "auth.enabled=true,auth.users[0].name=root",
  "auth.enabled=true,tls.enabled=false",
  "auth.enabled=true,tls.enabled=false,auth.rootPasswordSecret=r",
  "encryption.keySecret=k,backup.to=s3://bucket/a",
  "consul.dnsUser=unknown",
  "zookeeper.enabled=true,auth.enabled=true",
  "zookeeper.compactionRetention=soon",
  "backup.to=/not-mounted",
  "extraArgs={--data-dir=/tmp}",
  "quotaPrefixPercent=100",
  "extraArgs={--quota-prefix-percent=90}",
  "extraEnv[0].name=ETCD_QUOTA_PREFIX_PERCENT",
  "extraEnv[0].name=ETCD_WAL_DIR",
  "extraEnv[0].name=ETCD_ROOT_PASSWORD",
  "extraVolumeMounts[0].name=a,extraVolumeMounts[0].mountPath=/skein/data",
];

type Labels = Readonly<Record<string, string>>;

interface Container {
  readonly name: string;
  readonly image: string;
  readonly workingDir?: string;
}

interface Manifest {
  readonly kind: string;
  readonly metadata: { name: string; labels: Labels; annotations?: Labels };
  readonly data?: Labels;
  readonly spec?: {
    readonly ingress?: { from: { podSelector: { matchLabels: Labels } }[] }[];
    readonly type?: string;
    readonly selector?: Labels & { matchLabels?: Labels };
    readonly podSelector?: { matchLabels: Labels };
    readonly volumeClaimTemplates?: { spec: { storageClassName?: string } }[];
    readonly template?: {
      readonly metadata: { labels: Labels };
      readonly spec: {
        readonly securityContext: { runAsUser?: number; runAsNonRoot?: boolean };
        readonly affinity?: object;
        readonly imagePullSecrets: object[];
        readonly containers: Container[];
        readonly initContainers?: Container[];
        readonly volumes: { name: string; persistentVolumeClaim?: object }[];
      };
    };
  };
}

function render(args: readonly string[], values: object = {}): Manifest[] {
  const options = { encoding: "utf8", input: JSON.stringify(values) } as const;
  const text = execFileSync("helm", ["template", ...args, "--values=-"], options);
  return parseAllDocuments(text).flatMap((document) => {
    assert.deepEqual(document.errors, []);
    return (document.toJS() as Manifest | null) ?? [];
  });
}

const ofKind = (manifests: readonly Manifest[], kind: string) =>
  manifests.filter((each) => each.kind === kind);
const templatesOf = (manifests: readonly Manifest[]) =>
  manifests.flatMap(({ spec }) => spec?.template ?? []);

/** An unknown key at each level of the values. Empty maps and resource names are free-form. */
function misspelt(values: object, prefix = ""): string[] {
  const below = Object.entries(values).flatMap(([key, value]: [string, object]) =>
    value.constructor === Object && Object.keys(value).length > 0 && !/requests|limits/.test(key)
      ? misspelt(value, `${prefix}${key}.`)
      : [],
  );
  return [`${prefix}misspelt=a`, ...below];
}

/** Asserts that Kubernetes accepts every name, and that no two objects share one. */
function assertNames(manifests: readonly Manifest[]): void {
  const lengthMax: Record<string, number> = { StatefulSet: 52, Service: 63, Job: 63 };
  for (const { kind, metadata } of manifests) {
    assert.match(metadata.name, /^[a-z][a-z0-9-]*[a-z0-9]$/);
    assert.ok(metadata.name.length <= (lengthMax[kind] ?? 253), `${kind} ${metadata.name}`);
    for (const value of Object.values(metadata.labels)) assert.ok(value.length <= 63, value);
  }
  const names = manifests.map(({ kind, metadata }) => `${kind} ${metadata.name}`);
  assert.deepEqual([...new Set(names)], names);
}

/** Asserts that each selector finds pods, and only those of its own cluster. */
function assertSelectors(manifests: readonly Manifest[]): void {
  for (const { kind, metadata, spec } of manifests) {
    const selector =
      spec?.podSelector?.matchLabels ?? spec?.selector?.matchLabels ?? spec?.selector;
    if (selector === undefined) continue;
    const clusters = templatesOf(manifests)
      .map((template) => template.metadata.labels)
      .filter((labels) => Object.entries(selector).every(([key, value]) => labels[key] === value))
      .map((labels) => labels["skein/cluster"]);
    const own = metadata.labels["skein/cluster"];
    assert.deepEqual([...new Set(clusters)], [own], `${kind} ${metadata.name}`);
  }
}

/** The components whose pods `selector` finds. */
function componentsOf(manifests: readonly Manifest[], selector: Labels): string[] {
  return templatesOf(manifests)
    .map((template) => template.metadata.labels)
    .filter((labels) => Object.entries(selector).every(([key, value]) => labels[key] === value))
    .map((labels) => labels["app.kubernetes.io/component"]!);
}

function checkReplicaSelectors(): void {
  const manifests = render(["skein", CHART, `--set=${EVERYTHING}`]);
  for (const { kind, metadata, spec } of manifests) {
    const selector = spec?.selector?.matchLabels ?? spec?.selector;
    if (selector === undefined) continue;
    const [component, ...others] = componentsOf(manifests, selector);
    const subject = `${kind} ${metadata.name}`;
    assert.deepEqual(others, [], subject);
    assert.equal(component === "read-replica", metadata.name.startsWith("skein-read"), subject);
    const affinity = spec!.template?.spec.affinity;
    if (affinity !== undefined) assert.match(JSON.stringify(affinity), RegExp(`"${component}"`));
  }
  const [peerRule] = ofKind(manifests, "NetworkPolicy")[0]!.spec!.ingress!;
  const peers = peerRule!.from.flatMap((from) => {
    return componentsOf(manifests, from.podSelector.matchLabels);
  });
  assert.deepEqual(peers, ["member", "read-replica"]);
}

function checkWithoutReplicas(values: string): void {
  const text = (count: number | null) =>
    execFileSync("helm", ["template", CHART, `--set=${values},readReplicas=${count}`]).toString();
  assert.equal(text(0), text(null), "0 is the same as the values of an older release");
  const objects = (count: number) =>
    render(["skein", CHART, `--set=${values},readReplicas=${count}`]);
  const withoutScripts = objects(0).map((each) => ({
    ...each,
    data: each.data?.["settings.json"],
  }));
  assert.doesNotMatch(JSON.stringify(withoutScripts), /-read\b|read-?replica|learner/i);
  const otherPods = (count: number) =>
    objects(count).filter(({ kind, metadata }) => {
      return /StatefulSet|Deployment/.test(kind) && metadata.name !== "skein-read";
    });
  for (const count of [1, 50]) assert.deepEqual(otherPods(count), otherPods(0));
  const replicaPod = (count: number) =>
    ofKind(objects(count), "StatefulSet").find(({ metadata }) => metadata.name === "skein-read")!
      .spec!.template;
  assert.deepEqual(replicaPod(1), replicaPod(50));
}

/** The Chart.yaml of a chart that depends on ours as `meta`, as `locks`, and without an alias. */
export function parentChart(): string {
  const dependencies = ["meta", "locks", undefined].map((alias) => ({
    name: "skein",
    version: "*",
    alias,
    condition: `${alias ?? "skein"}.enabled`,
  }));
  return JSON.stringify({ apiVersion: "v2", name: "parent", version: "1.0.0", dependencies });
}

function checkSubcharts(dir: string): void {
  cpSync(CHART, path.join(dir, "charts/skein"), { recursive: true });
  writeFileSync(path.join(dir, "Chart.yaml"), parentChart());
  const features = ["meta", "locks"].map(
    (alias) => `--set=${alias}.${EVERYTHING.replaceAll(",", `,${alias}.`)}`,
  );
  const values = {
    global: {
      imageRegistry: "mirror.example.com",
      imagePullSecrets: ["plain", { name: "object" }],
      storageClass: "fast",
      ofAnotherChart: { enabled: true },
    },
    skein: { enabled: false },
    meta: { enabled: true, image: { repository: "registry.example.com:5000/team/skein" } },
    locks: { image: { repository: "team/skein" }, storage: { className: "own" } },
  };
  const manifests = render(["app", dir, ...features], values);
  const members = ofKind(manifests, "StatefulSet").filter(({ spec }) => spec!.volumeClaimTemplates);
  const classes = members.map(({ metadata, spec }) => [
    metadata.name,
    spec!.volumeClaimTemplates![0]!.spec.storageClassName,
  ]);
  assert.deepEqual(Object.fromEntries(classes), {
    "app-meta": "fast",
    "app-meta-read": "fast",
    "app-locks": "own",
    "app-locks-read": "own",
  });
  for (const { spec } of templatesOf(manifests)) {
    assert.deepEqual(spec.imagePullSecrets, [{ name: "plain" }, { name: "object" }]);
    assert.match(spec.containers[0]!.image, /^mirror\.example\.com\/team\/skein:/);
  }
  const sameLabels = [
    "--set=meta.nameOverride=etcd,meta.fullnameOverride=first",
    "--set=locks.nameOverride=etcd,locks.fullnameOverride=second",
  ];
  for (const args of [["app"], [LONG_RELEASE], ["app", ...sameLabels]]) {
    const rendered = render([...args, dir, ...features], values);
    assertNames(rendered);
    assertSelectors(rendered);
  }
}

/** Each check throws if it fails. */
export const RENDERING_CHECKS: Record<string, () => void | Promise<void>> = {
  "members and read replicas have a prefix quota, unless there are shards"() {
    const variables = (values: string) =>
      JSON.stringify(render(["skein", CHART, `--set=${OWN_SECRETS},${values}`])).match(
        /(?<="ETCD_QUOTA_PREFIX_PERCENT","value":)"\d+"/g,
      );
    assert.deepEqual(variables("readReplicas=1"), ['"80"', '"80"']);
    assert.equal(variables("shards=8"), null);
    assert.equal(variables("quotaPrefixPercent=0"), null);
  },
  "the backup, and the members that restore it, run under the configured service account"() {
    for (const [values, name, created] of [
      ["serviceAccount=null", "skein", [{}]],
      ["serviceAccount.annotations.role=a", "skein", [{ role: "a" }]],
      ["serviceAccount.annotations.role=a,rememberCluster=false", "skein", [{ role: "a" }]],
      ["serviceAccount.name=own", "own", []],
    ] as const) {
      const all = render(["skein", CHART, `--set=${OWN_SECRETS},backup.to=s3://b/a,${values}`]);
      const named = (pattern: RegExp) => JSON.stringify(all).match(pattern) ?? [];
      assert.deepEqual(named(/(?<="serviceAccountName":")\w+/g), [name, name], values);
      for (const bound of named(/(?<="ServiceAccount","name":")\w+/g)) assert.equal(bound, name);
      const annotations = ofKind(all, "ServiceAccount").map(({ metadata }) => metadata.annotations);
      assert.deepEqual(annotations, created, values);
    }
  },
  "helm lint accepts the chart, and Argo CD gets the same objects each time"() {
    const withoutKeys = [OWN_SECRETS, EVERYTHING, `${EVERYTHING},tls.certManager.issuerRef.name=a`];
    for (const values of ["replicas=1,tls.enabled=false", "replicas=12,shards=8", ...withoutKeys]) {
      execFileSync("helm", ["lint", "--strict", CHART, `--set=${values}`]);
    }
    for (const values of withoutKeys) {
      const args = [CHART, `--set=${values}`];
      assert.deepEqual(render(args), render(args));
    }
    // A values file gives numbers as floats, and a key without a value as null.
    const odd = execFileSync("helm", ["template", CHART, "--values=-"], {
      input:
        "image: {repository: 'r:5000/s', tag: 20260102}\npodLabels:\ncommonLabels:\n" +
        "podSecurityContext: {runAsUser: 1000650000}\nvolumePermissions: {enabled: true}\n" +
        "tls: {extraHosts: [10.0.0.1], certManager: {enabled: true}}",
      encoding: "utf8",
    });
    assert.match(odd, /image: "r:5000\/s:20260102"/);
    assert.match(odd, /ipAddresses: .*"10.0.0.1"/);
    assert.match(odd, /"1000650000:1000"/);
  },

  "values that are misspelt or do not fit are refused"() {
    const defaults = parse(readFileSync(path.join(CHART, "values.yaml"), "utf8")) as object;
    for (const values of [...REFUSED, ...misspelt(defaults)]) {
      const args = ["template", CHART, "--set=tls.renderOnce=true", `--set=${values}`];
      const { stderr } = spawnSync("helm", args, { encoding: "utf8" });
      assert.match(stderr, /schema|execution error at .*checks.yaml/, values);
    }
  },

  "without access to the cluster, the chart generates no CA"() {
    for (const command of [
      ["template"],
      ["template", "--is-upgrade"],
      ["install", "--dry-run=client"],
    ]) {
      const { stderr } = spawnSync("helm", [...command, "skein", CHART], { encoding: "utf8" });
      assert.match(stderr, /each run would generate new CAs/, command.join(" "));
    }
  },

  "no selector takes read replicas for voters, or the reverse": checkReplicaSelectors,

  "the certificates name the pods of read replicas, whatever the namespace is called"() {
    const args = ["template", "skein", CHART, "--namespace=a-peers", `--set=${EVERYTHING}`];
    const names = execFileSync("helm", args, { encoding: "utf8" }).match(/\*\.skein-read[\w.-]+/g);
    assert.deepEqual([...new Set(names)], ["*.skein-read-peers.a-peers.svc.cluster.local"]);
  },

  "without read replicas nothing shows them, and their number restarts no pod"() {
    for (const values of [OWN_SECRETS, EVERYTHING]) checkWithoutReplicas(values);
  },

  "names follow Helm's usual rule"() {
    const cases = [
      { release: "skein", values: {}, name: "skein" },
      { release: "my-skein", values: {}, name: "my-skein" },
      { release: "prod", values: {}, name: "prod-skein" },
      { release: "prod", values: { nameOverride: "etcd" }, name: "prod-etcd" },
      { release: "1.prod", values: { fullnameOverride: "etcd" }, name: "etcd" },
    ];
    for (const { release, values, name } of cases) {
      const manifests = render([release, CHART, `--set=${OWN_SECRETS}`], values);
      assert.equal(ofKind(manifests, "StatefulSet")[0]!.metadata.name, name);
    }
  },

  "two aliases in one parent chart stay apart, and use its global values": () =>
    withTempDir(async (dir) => checkSubcharts(dir)),

  "every pod sets its user and its working directory, and has the common labels"() {
    const manifests = render(["skein", CHART, `--set=${EVERYTHING}`]);
    assert.equal(templatesOf(manifests).length, 7);
    for (const { metadata, spec } of templatesOf(manifests)) {
      assert.equal(spec.securityContext.runAsUser, 1000);
      assert.equal(spec.securityContext.runAsNonRoot, true);
      assert.equal(spec.containers[0]!.workingDir, "/skein");
      assert.equal(spec.initContainers, undefined);
      assert.equal(metadata.labels["cost"], "b");
    }
    for (const { metadata } of manifests) assert.equal(metadata.labels["cost"], "b", metadata.name);
  },

  "the Service, the claim and further containers follow their values"() {
    const manifests = render(["skein", CHART, `--set=${OWN_SECRETS}`], {
      replicas: 1,
      service: { type: "LoadBalancer", annotations: { internal: "true" } },
      storage: { existingClaim: "own" },
      volumePermissions: { enabled: true },
      extraContainers: [{ name: "beside", image: "a" }],
      extraInitContainers: [{ name: "before", image: "b" }],
    });
    const service = ofKind(manifests, "Service").find(({ metadata }) => metadata.name === "skein")!;
    assert.equal(service.spec!.type, "LoadBalancer");
    assert.deepEqual(service.metadata.annotations, { internal: "true" });
    const { template, volumeClaimTemplates } = ofKind(manifests, "StatefulSet")[0]!.spec!;
    const { containers, initContainers, volumes } = template!.spec;
    assert.equal(volumeClaimTemplates, undefined);
    assert.deepEqual(volumes[0], { name: "data", persistentVolumeClaim: { claimName: "own" } });
    assert.equal(containers.map(({ name }) => name).join(), "skein,beside");
    assert.equal(initContainers!.map(({ name }) => name).join(), "volume-permissions,before");
  },
};
