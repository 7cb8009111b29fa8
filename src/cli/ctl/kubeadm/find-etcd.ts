// Finds the etcd of a node that kubeadm has set up, from the manifests of its static Pods.

import { accessSync, constants, existsSync, readFileSync } from "node:fs";
import { dirname } from "node:path";
import { toByteString, trimAscii } from "../../../base/text.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import type { StaticPod } from "./static-pod.ts";

const MANIFESTS = "/etc/kubernetes/manifests";
const BY_HAND = "give --endpoints, --cacert, --cert and --key";
/** The hosts of a listener that this node reaches on loopback. */
const LOCAL_HOSTS = /^(https?:\/\/)(?:0\.0\.0\.0|\[::\])(?=:)/;

/** The values of skeinctl's flags with these names. A file that is not needed is empty. */
export interface NodeConnection {
  readonly endpoints: string;
  readonly cacert: string;
  readonly cert: string;
  readonly key: string;
}

/** The etcd of this node. */
export interface NodeEtcd {
  /** The path of the manifest that names it. */
  readonly manifest: string;
  readonly connection: NodeConnection;
  /** The API server's `--etcd-prefix`; null if the node has no API server. */
  readonly prefix: string | null;
}

function refuse(message: string): never {
  throw new ToolError(Exit.badArgs, toByteString(message));
}

function refuseFile(path: string, error: unknown): never {
  const { code } = error as NodeJS.ErrnoException;
  if (code === "EACCES" || code === "EPERM") {
    refuse(
      `this looks like a Kubernetes node, but you may not read ${path}. ` +
        `Run the command with sudo, or ${BY_HAND}.`,
    );
  }
  const cause = code === "ENOENT" ? "does not exist" : `cannot be read (${code})`;
  refuse(
    `this node's etcd needs ${path}, which ${cause}. ` +
      `In a container, mount its directory at the same path. Otherwise ${BY_HAND}.`,
  );
}

/** Null if the node has no such manifest. */
async function readPod(path: string, name: string): Promise<StaticPod | null> {
  let text: string;
  try {
    text = readFileSync(path, "utf8");
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    return code === "ENOENT" || code === "ENOTDIR" ? null : refuseFile(path, error);
  }
  const { StaticPod } = await import("./static-pod.ts");
  return (
    StaticPod.parse(text, name) ??
    refuse(`${path} is not the manifest of a Pod. Correct it, or ${BY_HAND}.`)
  );
}

function urlsOf(values: readonly string[]): string[] {
  const urls = values.flatMap((value) => value.split(","));
  return urls.map(trimAscii).filter(Boolean);
}

function asApiServer(pod: StaticPod, root: string): NodeConnection {
  const file = (flag: string): string => pod.value(flag) && root + pod.hostPath(flag);
  return {
    endpoints: urlsOf(pod.values("etcd-servers")).join(","),
    cacert: file("etcd-cafile"),
    cert: file("etcd-certfile"),
    key: file("etcd-keyfile"),
  };
}

function besideMember(pod: StaticPod, root: string): NodeConnection {
  const file = (flag: string): string => pod.value(flag) && root + pod.hostPath(flag);
  const listeners = urlsOf([pod.value("listen-client-urls")]);
  const urls = listeners.map((url) => url.replace(LOCAL_HOSTS, "$1127.0.0.1"));
  const endpoints = urls.find((url) => /\/\/(127\.|localhost:|\[::1\])/.test(url)) ?? urls[0] ?? "";
  const cacert = file("trusted-ca-file");
  const client = `${dirname(cacert)}/healthcheck-client`;
  if (existsSync(`${client}.crt`)) {
    return { endpoints, cacert, cert: `${client}.crt`, key: `${client}.key` };
  }
  // kubeadm makes the server's certificate valid for a client too.
  return { endpoints, cacert, cert: file("cert-file"), key: file("key-file") };
}

function checked(manifest: string, connection: NodeConnection): NodeConnection {
  const { endpoints, cacert, cert, key } = connection;
  // A variable that only the kubelet can fill in remains as `$(NAME)`.
  if (endpoints === "" || endpoints.includes("$")) {
    refuse(`${manifest} does not tell the address of etcd. To name it, ${BY_HAND}.`);
  }
  if (urlsOf([endpoints]).every((url) => url.startsWith("http://"))) {
    return { endpoints, cacert: "", cert: "", key: "" };
  }
  for (const path of [cacert, cert, key].filter(Boolean)) {
    try {
      accessSync(path, constants.R_OK);
    } catch (error) {
      refuseFile(path, error);
    }
  }
  return connection;
}

/**
 * The etcd that the node's API server uses, whether it runs here or elsewhere. On a node without
 * that manifest, it is the node's own member. Null if the node has neither.
 * @param root the directory that stands for `/`, or empty
 * @throws ToolError if a manifest exists, but does not lead to etcd.
 */
export async function findNodeEtcd(root: string): Promise<NodeEtcd | null> {
  let manifest = `${root}${MANIFESTS}/kube-apiserver.yaml`;
  const apiServer = await readPod(manifest, "kube-apiserver");
  if (apiServer !== null) {
    const connection = checked(manifest, asApiServer(apiServer, root));
    return { manifest, connection, prefix: apiServer.values("etcd-prefix").at(-1) ?? "/registry" };
  }
  manifest = `${root}${MANIFESTS}/etcd.yaml`;
  const member = await readPod(manifest, "etcd");
  if (member === null) return null;
  return { manifest, connection: checked(manifest, besideMember(member, root)), prefix: null };
}
