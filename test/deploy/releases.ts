import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import path from "node:path";
import { parseAllDocuments } from "yaml";
import { ROOT } from "../integration/program.ts";
import { type Container, DOMAIN, type Release } from "./pods.ts";

/** The chart's directory. */
export const CHART = path.join(ROOT, "deploy/helm/skein");

/** The chart values that the scenarios change. */
export interface Values {
  readonly replicas: number;
  readonly bootstrap: boolean;
  readonly shards: number;
  readonly shardReplicas: number;
}

interface PodSpec {
  readonly containers: readonly {
    readonly command: string[];
    readonly args?: string[];
    readonly env: { name: string; value?: string }[];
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
  const settings = JSON.stringify({ name: "skein", domain: DOMAIN, tls: false, ...values });
  const env = { ETCDCTL_ENDPOINTS: "http://127.0.0.1:2379" };
  return {
    files: {
      "config/settings.json": settings,
      "config/entry.mts": readFileSync(path.join(CHART, "files/entry.mts"), "utf8"),
    },
    member: { command: ["node", "config/entry.mts", "start"], env },
    hook: { command: ["node", "config/entry.mts", "shrink"], env: { SETTINGS: settings } },
  };
}

/** The release that Helm renders, with its commands, variables, mounts and certificates. */
export function helmRelease(values: Values): Release {
  const flags = Object.entries(values).map(([name, value]) => `--set=${name}=${value}`);
  const args = ["template", "skein", CHART, ...flags];
  const documents = parseAllDocuments(execFileSync("helm", args, { encoding: "utf8" }));
  const manifests = documents.map((document) => document.toJS() as Manifest);
  const podOf = (kind: string) => manifests.find((each) => each.kind === kind)!.spec.template.spec;
  const files = mountedFiles(podOf("StatefulSet"), manifests);
  const hookFiles = Object.keys(mountedFiles(podOf("Job"), manifests));
  const hook = containerOf(podOf("Job"));
  for (const file of [hook.command[1]!, hook.env["ETCDCTL_KEY"]!]) {
    assert.ok(hookFiles.includes(file), `the hook does not mount ${file}`);
  }
  return { files, member: containerOf(podOf("StatefulSet")), hook };
}

function containerOf({ containers: [container] }: PodSpec): Container {
  const { command, args = [], env } = container!;
  const pairs = env.map(({ name, value = "" }) => [name, value] as const);
  return { command: [...command, ...args], env: Object.fromEntries(pairs) };
}

function mountedFiles(pod: PodSpec, manifests: readonly Manifest[]): Record<string, string> {
  const { workingDir, volumeMounts } = pod.containers[0]!;
  const files: Record<string, string> = {};
  for (const { name, configMap, secret } of pod.volumes) {
    const [kind, source] = secret ? ["Secret", secret.secretName] : ["ConfigMap", configMap?.name];
    if (source === undefined) continue;
    const { data } = manifests.find((each) => each.kind === kind && each.metadata.name === source)!;
    const dir = path.relative(workingDir, volumeMounts.find((at) => at.name === name)!.mountPath);
    for (const [key, value] of Object.entries(data)) {
      files[`${dir}/${key}`] = secret ? atob(value) : value;
    }
  }
  return files;
}
