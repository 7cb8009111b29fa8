/** A real API server and controller manager with kubeadm's flags, on any etcd. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { request } from "node:https";
import { text } from "node:stream/consumers";
import { freePorts } from "../../../integration/server-process.ts";
import { Harness } from "../../programs/harness.ts";
import { install, PACKAGES } from "../../programs/install.ts";
import { type ApiConnection, commandOf } from "../../programs/kubernetes.ts";
import { connectAsAdmin, runKubeadm } from "../../programs/kubernetes.ts";

const API_SERVER = "kube-apiserver";
const CONTROLLERS = "kube-controller-manager";
/** Ends a call that hangs. The API server itself gives up after a minute. */
const CALL_MS_MAX = 90_000;
/** The API server logs this each time that it fails to read all objects of a kind. */
const FAILED_LIST = /cacher \(\S+\): unexpected ListAndWatch error.*/g;
/** One failure can be a time-out on a busy machine. */
const FAILED_LISTS_MAX = 4;
/** With a limit, a list goes to etcd while the cache of its kind is not filled. */
const LIST_QUERY = "?limit=100000";
/** The API server answers so while it is still setting a kind up. */
const NOT_YET = new Set([404, 429, 503]);

const ENCRYPTION = {
  apiVersion: "apiserver.config.k8s.io/v1",
  kind: "EncryptionConfiguration",
  resources: Object.entries({ secrets: "aescbc", "widgets.example.com": "aesgcm" }).map(
    ([resource, provider]) => ({
      resources: [resource],
      providers: [{ [provider]: { keys: [{ name: "first", secret: btoa("k".repeat(32)) }] } }],
    }),
  ),
};

/** The fields of an answer that the suite reads. */
export interface Answer {
  readonly metadata: { readonly uid: string };
  readonly items: readonly {
    readonly spec: { group: string; names: { plural: string }; versions: { name: string }[] };
  }[];
  readonly groups: readonly { readonly preferredVersion: { groupVersion: string } }[];
  readonly resources: readonly { readonly name: string; readonly verbs: string[] }[];
}

/** How an API server stores its objects. */
export interface Storage {
  /** The address of etcd, as `host:port`. */
  readonly endpoint: string;
  /** True to encrypt Secrets and Widgets. */
  readonly isEncrypted: boolean;
  /** The time between two compactions; 0 for none. */
  readonly compactionSeconds: number;
}

/** It runs one API server at a time. All paths are those of Kubernetes' HTTP API. */
export class ControlPlane implements AsyncDisposable {
  readonly #harness: Harness;
  readonly #connection: ApiConnection;

  private constructor(harness: Harness) {
    this.#harness = harness;
    this.#connection = connectAsAdmin(harness);
  }

  /** Installs Kubernetes if it is missing, and makes the certificates. It starts nothing. */
  static async prepare(): Promise<ControlPlane> {
    const harness = new Harness("etcd", install(PACKAGES.kubernetes));
    await runKubeadm(harness, (await freePorts(1))[0]!);
    harness.write("encryption.json", ENCRYPTION);
    return new ControlPlane(harness);
  }

  /** Starts an API server. Returns why it does not get ready, or null once it is ready. */
  async start({ endpoint, isEncrypted, compactionSeconds }: Storage): Promise<string | null> {
    const harness = this.#harness;
    harness.write(`${API_SERVER}.log`, "");
    harness.start(API_SERVER, [
      ...commandOf(harness, API_SERVER).filter((flag) => !flag.startsWith("--etcd-")),
      "--bind-address=127.0.0.1",
      `--etcd-servers=http://${endpoint}`,
      `--etcd-compaction-interval=${compactionSeconds}s`,
      ...(isEncrypted ? ["--encryption-provider-config=encryption.json"] : []),
    ]);
    const log = (): string => harness.read(`${API_SERVER}.log`);
    try {
      const { failure } = await harness.until("the API server", async () => {
        if ((await this.#send("GET", "/readyz")).status === 200) return { failure: null };
        const failure = log().match(FAILED_LIST)?.[FAILED_LISTS_MAX];
        return failure !== undefined && { failure };
      });
      return failure;
    } catch (error) {
      return `${String(error)}: ${
        log()
          .match(/^[EF]\d{4} .*/gm)
          ?.at(-1) ?? ""
      }`;
    }
  }

  startControllers(): void {
    this.#harness.start(CONTROLLERS, [
      ...commandOf(this.#harness, CONTROLLERS),
      "--secure-port=0",
      "--flex-volume-plugin-dir=plugins",
      // The controller manager exits if a busy machine delays the renewal of its Lease.
      "--leader-elect-lease-duration=120s",
      "--leader-elect-renew-deadline=100s",
    ]);
  }

  /** Kills the programs. `start` may follow. */
  stop(): Promise<void> {
    return this.#harness.stop();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
    this.#connection.agent.destroy();
    rmSync(this.#harness.dir, { recursive: true });
  }

  /** Repeats a call while its kind or its object is unknown. @throws AssertionError if it fails. */
  async call(method: string, at: string, body?: object): Promise<Answer> {
    const { status, answer } = await this.#harness.until(`${method} ${at}`, async () => {
      const outcome = await this.#send(method, at, body);
      return !NOT_YET.has(outcome.status) && outcome;
    });
    assert.ok(status < 300, `${method} ${at}: ${status} ${answer.slice(0, 300)}`);
    return JSON.parse(answer) as Answer;
  }

  /** Lists every kind, also of each definition. Returns the first failure, or null. */
  async listEveryKind(): Promise<string | null> {
    try {
      for (const at of await this.#kinds()) await this.call("GET", at + LIST_QUERY);
      return null;
    } catch (error) {
      return String(error);
    }
  }

  async #kinds(): Promise<Set<string>> {
    const definitions = `/apis/apiextensions.k8s.io/v1/customresourcedefinitions${LIST_QUERY}`;
    const kinds = new Set<string>();
    // Discovery lacks a custom kind for a moment after the start.
    for (const { spec } of (await this.call("GET", definitions)).items) {
      kinds.add(`/apis/${spec.group}/${spec.versions[0]!.name}/${spec.names.plural}`);
    }
    const { groups } = await this.call("GET", "/apis");
    const versions = groups.map((group) => `/apis/${group.preferredVersion.groupVersion}`);
    for (const version of ["/api/v1", ...versions]) {
      const { status, answer } = await this.#send("GET", version);
      // The APIService of a custom group can outlive its definitions for a moment.
      if (status === 404) continue;
      assert.equal(status, 200, `GET ${version}: ${answer}`);
      for (const { name, verbs } of (JSON.parse(answer) as Answer).resources) {
        if (verbs.includes("watch") && !name.includes("/")) kinds.add(`${version}/${name}`);
      }
    }
    return kinds;
  }

  #send(method: string, at: string, body?: object): Promise<{ status: number; answer: string }> {
    const { url, agent } = this.#connection;
    const type = method === "PATCH" ? "application/merge-patch+json" : "application/json";
    const headers = { "content-type": type };
    const signal = AbortSignal.timeout(CALL_MS_MAX);
    return new Promise((resolve, reject) => {
      request(url + at, { method, agent, headers, signal }, (response) => {
        text(response).then((answer) => resolve({ status: response.statusCode!, answer }), reject);
      })
        .on("error", reject)
        .end(body && JSON.stringify(body));
    });
  }
}
