import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { freePorts } from "../../integration/server-process.ts";
import { APP_USER, type Harness } from "./harness.ts";

/** TTL of the HA lock. It is longer than an election, so the active node must keep the lock. */
const LOCK_TTL_S = 40;
const NAMES = Array.from({ length: 20 }, (_, at) => `s${at}`);

/** The fields of Vault's responses that the scenario reads. */
interface VaultResponse {
  readonly keys: readonly string[];
  readonly root_token: string;
  readonly is_self: boolean;
  readonly leader_address: string;
  readonly active_time: string;
  readonly data: unknown;
}

/** An HA pair of Vault nodes keeps its secrets through a leader kill and a Vault failover. */
export async function vault(harness: Harness): Promise<void> {
  const endpoints = await harness.startClusterWithAuth("/vault/");
  const etcd = {
    address: endpoints.map((endpoint) => `http://${endpoint}`).join(","),
    ha_enabled: "true",
    lock_timeout: `${LOCK_TTL_S}s`,
    request_timeout: "30s",
    ...APP_USER,
  };
  await vaultPair(harness, { etcd }, async () => {
    await harness.killLeader();
    await sleep((LOCK_TTL_S + 10) * 1000);
  });
}

/** The scenario on any `storage`. The active node must keep its lock through `fault`. */
export async function vaultPair(
  harness: Harness,
  storage: object,
  fault: () => Promise<void>,
): Promise<void> {
  let token = "";
  const api = async (node: string, route: string, body?: object): Promise<VaultResponse> => {
    const post = body === undefined ? {} : { method: "POST", body: JSON.stringify(body) };
    const response = await fetch(`${node}/v1/${route}`, {
      headers: { "x-vault-token": token },
      ...post,
    });
    const text = await response.text();
    assert.ok(response.ok, `${route}: ${response.status} ${text}`);
    return JSON.parse(text || "{}") as VaultResponse;
  };

  const active = await startNode(harness, "active", storage);
  const init = await api(active, "sys/init", { secret_shares: 1, secret_threshold: 1 });
  token = init.root_token;
  await api(active, "sys/unseal", { key: init.keys[0] });
  await harness.until("an active node", () => api(active, "sys/health"));
  const standby = await startNode(harness, "standby", storage);
  await api(standby, "sys/unseal", { key: init.keys[0] });
  await harness.until(
    "a standby",
    async () => (await api(standby, "sys/leader")).leader_address === active,
  );
  await api(active, "sys/mounts/secret", { type: "kv" });
  for (const name of NAMES) await api(active, `secret/before/${name}`, { name });
  const before = await api(active, "sys/leader");

  await fault();
  const after = await api(active, "sys/leader");
  assert.ok(after.is_self && after.active_time === before.active_time, "Vault lost its HA lock");
  for (const name of NAMES) await api(active, `secret/after/${name}`, { name });

  await harness.kill("active");
  await harness.until("the standby to become active", () => api(standby, "sys/health"));
  for (const folder of ["secret/before", "secret/after"]) {
    assert.deepEqual((await api(standby, `${folder}?list=true`)).data, { keys: NAMES.toSorted() });
    for (const name of NAMES)
      assert.deepEqual((await api(standby, `${folder}/${name}`)).data, { name });
  }
}

/** Starts a sealed node and returns its URL. */
async function startNode(harness: Harness, name: string, storage: object): Promise<string> {
  const [address, clusterAddress] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  const url = `http://${address}`;
  harness.write(`${name}.json`, {
    storage,
    listener: { tcp: { address, cluster_address: clusterAddress, tls_disable: true } },
    api_addr: url,
    cluster_addr: `https://${clusterAddress}`,
    disable_mlock: true,
  });
  harness.start(name, ["vault", "server", `-config=${name}.json`]);
  await harness.until("Vault to listen", async () => (await fetch(`${url}/v1/sys/seal-status`)).ok);
  return url;
}
