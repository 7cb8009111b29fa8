import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import path from "node:path";
import { parseAllDocuments } from "yaml";
import { ROOT } from "../integration/program.ts";
import { type Container, DOMAIN, type Release } from "./pods.ts";

/** The chart's directory. */
export const CHART = path.join(ROOT, "deploy/helm/skein");

/** The Secrets that the operator has created. */
export const SECRETS: Record<string, Record<string, string>> = {
  "root-password": { password: "root: secret" },
  "bad-password": { password: "secret\n" },
  "app-password": { password: "app secret" },
  "zookeeper-users": { users: "kafka:secret\n" },
  "data-key": { key: btoa("d".repeat(32)) },
  "backup-key": { key: btoa("b".repeat(32)) },
};

/** Chart values. Only Helm renders those that are not named here. */
export interface Values {
  readonly replicas: number;
  readonly bootstrap: boolean;
  readonly shards: number;
  readonly shardReplicas: number;
  readonly [name: string]: unknown;
}

interface PodSpec {
  readonly containers: readonly {
    readonly command: string[];
    readonly args?: string[];
    readonly env: {
      name: string;
      value?: string;
      valueFrom?: { secretKeyRef?: { name: string; key: string } };
    }[];
    readonly workingDir: string;
    readonly volumeMounts: { name: string; mountPath: string }[];
  }[];
  readonly volumes: {
    name: string;
    configMap?: { name: string };
    secret?: { secretName: string };
  }[];
}

interface Manifest {
  readonly kind: string;
  readonly metadata: { readonly name: string };
  readonly data: Record<string, string>;
  readonly spec: { readonly template: { readonly spec: PodSpec } };
}

/** A release without TLS, for machines without Helm. */
export function plainRelease(values: Values): Release {
  const names = { name: "skein", namespace: "default", domain: DOMAIN };
  const unset = { tls: false, rejoin: [], paused: [], backupTo: "", restore: [] };
  const files: Record<string, string> = {
    "config/settings.json": JSON.stringify({ ...names, ...unset, ...values }),
  };
  for (const file of readdirSync(path.join(CHART, "files"))) {
    files[`config/${file}`] = readFileSync(path.join(CHART, "files", file), "utf8");
  }
  const env = { ETCDCTL_ENDPOINTS: "http://127.0.0.1:2379" };
  return {
    member: { command: ["node", "config/entry.mts", "start"], env, files },
    hook: { command: ["node", "config/entry.mts", "shrink", String(values.replicas)], env, files },
  };
}

/** The release that Helm renders, with its commands, variables, mounts and certificates. */
export function helmRelease(values: Values): Release {
  const args = ["template", "skein", CHART, "--namespace=default", "--values=-"];
  args.push("--set=tls.renderOnce=true");
  const text = execFileSync("helm", args, { encoding: "utf8", input: JSON.stringify(values) });
  const manifests = parseAllDocuments(text).flatMap(
    (document) => (document.toJS() as Manifest | null) ?? [],
  );
  const wanted = [
    /^StatefulSet skein$/,
    /^StatefulSet skein-read$/,
    /^Job/,
    /^Job skein-fails-if-store-is-open-/,
    /^Deployment skein-backup$/,
    /^StatefulSet skein-consul$/,
    /^Deployment skein-zookeeper$/,
  ];
  const [member, readReplica, hook, authHook, backup, consul, zookeeper] = wanted.map((pattern) => {
    const pod = manifests.find(({ kind, metadata }) => pattern.test(`${kind} ${metadata.name}`))
      ?.spec.template.spec;
    return pod && containerOf(pod, manifests);
  });
  return { member: member!, readReplica, hook: hook!, authHook, backup, consul, zookeeper };
}

function containerOf(pod: PodSpec, manifests: readonly Manifest[]): Container {
  const { command, args = [], env } = pod.containers[0]!;
  const pairs = env.map(
    ({ name, value = "", valueFrom: { secretKeyRef: from } = {} }) =>
      [name, from ? SECRETS[from.name]![from.key]! : value] as const,
  );
  return {
    command: [...command, ...args],
    env: Object.fromEntries(pairs),
    files: mountedFiles(pod, manifests),
  };
}

function mountedFiles(pod: PodSpec, manifests: readonly Manifest[]): Record<string, string> {
  const { workingDir, volumeMounts } = pod.containers[0]!;
  const files: Record<string, string> = {};
  for (const { name, configMap, secret } of pod.volumes) {
    const [kind, source] = secret ? ["Secret", secret.secretName] : ["ConfigMap", configMap?.name];
    if (source === undefined) continue;
    const rendered = manifests.find((each) => each.kind === kind && each.metadata.name === source);
    const dir = path.relative(workingDir, volumeMounts.find((at) => at.name === name)!.mountPath);
    for (const [key, value] of Object.entries(rendered?.data ?? SECRETS[source]!)) {
      files[`${dir}/${key}`] = secret && rendered ? atob(value) : value;
    }
  }
  return files;
}
