/** A real API server and controller manager on one etcd, with a client that needs no process. */
import assert from "node:assert/strict";
import { type Agent, request } from "node:https";
import path from "node:path";
import { text } from "node:stream/consumers";
import { ctl } from "../../../integration/undo/ctl.ts";
import type { Harness } from "../../programs/harness.ts";
import { commandOf, connectAsAdmin, startApiServer } from "../../programs/kubernetes.ts";
import { manifest } from "../shop.ts";

/** The suite decides when history is lost, so that its outcome does not depend on the time. */
const FLAGS = ["--encryption-provider-config=encryption.json", "--etcd-compaction-interval=0"];
/** After a start, an API server answers 429 until its caches are filled. */
const LIST_ATTEMPTS_MAX = 30;

/** The fields of an answer that the suite reads. */
export interface Answer {
  readonly metadata: { name: string; namespace?: string; uid: string; deletionTimestamp?: string };
  readonly spec: { clusterIP: string; ports: { nodePort?: number }[] };
  readonly status?: { phase?: string };
  readonly items: Answer[];
  readonly groups: { versions: { groupVersion: string }[] }[];
  readonly resources: { name: string; verbs: string[] }[];
}

/** An encryption provider and the name of its key, or `identity`. */
export type Key = `${"aescbc" | "aesgcm" | "secretbox"} ${string}` | "identity";

function encryptionConfig(keys: readonly Key[]): object {
  const providers = keys.map((key) => {
    const [provider, name] = key.split(" ");
    return { [provider!]: name ? { keys: [{ name, secret: btoa(key.padEnd(32, "-")) }] } : {} };
  });
  const resources = [{ resources: ["secrets"], providers }];
  return { apiVersion: "apiserver.config.k8s.io/v1", kind: "EncryptionConfiguration", resources };
}

/** All paths are those of Kubernetes' HTTP API. */
export class ApiServer {
  readonly harness: Harness;
  #key: Key = "aescbc first";
  #etcdUrl = "";
  #url = "";
  #agent: Agent | undefined;

  constructor(harness: Harness) {
    this.harness = harness;
  }

  /** The key that Secrets are encrypted with. */
  get key(): Key {
    return this.#key;
  }

  async start(): Promise<void> {
    const { harness } = this;
    harness.write("encryption.json", encryptionConfig([this.#key]));
    this.#etcdUrl = (await startApiServer(harness, FLAGS))[0]!;
    const { url, agent } = connectAsAdmin(harness);
    this.#url = url;
    this.#agent = agent;
    harness.start("kube-controller-manager", [
      ...commandOf(harness, "kube-controller-manager"),
      "--secure-port=0",
      "--leader-elect=false",
      "--flex-volume-plugin-dir=plugins",
      "--kube-api-qps=500",
      "--kube-api-burst=500",
    ]);
    await this.create("/api/v1/namespaces/default/secrets", manifest("v1 Secret", "stays"));
  }

  /** Kills the API server, and waits until a new one is ready. */
  async restart(keys: readonly Key[] = [this.#key]): Promise<void> {
    const { harness } = this;
    await harness.kill("kube-apiserver");
    harness.write("encryption.json", encryptionConfig(keys));
    harness.start("kube-apiserver", [
      ...commandOf(harness, "kube-apiserver").filter((flag) => !flag.startsWith("--etcd-servers=")),
      "--bind-address=127.0.0.1",
      `--etcd-servers=${this.#etcdUrl}`,
      ...FLAGS,
    ]);
    await harness.until(
      "a restarted API server",
      async () => (await this.#send("GET", "/readyz")).status === 200,
    );
  }

  /** As Kubernetes' guide says: add the key, write all Secrets again, and remove the old key. */
  async rotate(key: Key): Promise<void> {
    await this.restart([key, this.#key]);
    for (const secret of (
      await this.harness.until("the Secrets", () => this.get("/api/v1/secrets"))
    ).items) {
      const { namespace, name } = secret.metadata;
      await this.call("PUT", `/api/v1/namespaces/${namespace}/secrets/${name}`, secret);
    }
    this.#key = key;
    await this.restart();
  }

  /** @throws AssertionError unless the call succeeds. */
  async call(method: string, at: string, body?: object): Promise<Answer> {
    const { status, answer } = await this.#send(method, at, body);
    assert.ok(status < 300, `${method} ${at}: ${status} ${answer}`);
    return JSON.parse(answer) as Answer;
  }

  /** Repeats until the API server knows the kind. */
  create(folder: string, object: object): Promise<Answer> {
    return this.harness.until(`a POST to ${folder}`, () => this.call("POST", folder, object));
  }

  /** Null if the object does not exist. */
  async get(at: string): Promise<Answer | null> {
    const { status, answer } = await this.#send("GET", at);
    assert.ok(status === 200 || status === 404, `GET ${at}: ${status} ${answer}`);
    return status === 200 ? (JSON.parse(answer) as Answer) : null;
  }

  async untilGone(at: string): Promise<void> {
    await this.harness.until(`the deletion of ${at}`, async () => (await this.get(at)) === null);
  }

  /** @throws AssertionError unless every resource can be listed, in every version. */
  async listAll(): Promise<void> {
    const { groups } = await this.call("GET", "/apis");
    const versions = groups.flatMap((group) =>
      group.versions.map((each) => `/apis/${each.groupVersion}`),
    );
    for (const version of ["/api/v1", ...versions]) {
      const listed = ((await this.get(version))?.resources ?? []).filter(
        ({ name, verbs }) => verbs.includes("watch") && !name.includes("/"),
      );
      await Promise.all(listed.map(({ name }) => this.#list(`${version}/${name}`)));
    }
  }

  /** The garbage collector has seen the earlier objects once it has deleted a new orphan. */
  async untilCollected(): Promise<void> {
    const folder = "/api/v1/namespaces/default/configmaps";
    const ownerReferences = [{ apiVersion: "v1", kind: "ConfigMap", name: "none", uid: "none" }];
    await this.create(folder, manifest("v1 ConfigMap", "orphan", {}, { ownerReferences }));
    await this.untilGone(`${folder}/orphan`);
  }

  /** Runs skeinctl, and prints the command with its output. */
  async skeinctl(line: string): Promise<{ code: number; text: string }> {
    const pki = path.join(this.harness.dir, "etc/kubernetes/pki/etcd");
    const flags = [
      `--cacert=${pki}/ca.crt`,
      `--cert=${pki}/healthcheck-client.crt`,
      `--key=${pki}/healthcheck-client.key`,
    ];
    const outcome = await ctl(this.#etcdUrl, [...flags, ...line.split(" ")]);
    // The lines with YAML are left out.
    console.log(`$ skeinctl ${line}\n${outcome.text.replaceAll(/^ {2}(?!skeinctl).*\n/gm, "")}`);
    return outcome;
  }

  close(): void {
    this.#agent?.destroy();
  }

  async #list(at: string): Promise<void> {
    let attempts = 0;
    const { status, answer } = await this.harness.until(at, async () => {
      const outcome = await this.#send("GET", at);
      return (outcome.status !== 429 || ++attempts === LIST_ATTEMPTS_MAX) && outcome;
    });
    // Discovery lags behind a definition that was just deleted.
    assert.ok(status === 200 || status === 404, `${at} cannot be listed: ${status} ${answer}`);
  }

  #send(method: string, at: string, body?: object): Promise<{ status: number; answer: string }> {
    const type = method === "PATCH" ? "application/merge-patch+json" : "application/json";
    const options = { method, agent: this.#agent, headers: { "content-type": type } };
    return new Promise((resolve, reject) => {
      request(this.#url + at, options, (response) => {
        text(response).then((answer) => resolve({ status: response.statusCode!, answer }), reject);
      })
        .on("error", reject)
        .end(body && JSON.stringify(body));
    });
  }
}
