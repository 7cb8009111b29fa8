import assert from "node:assert/strict";
import { test } from "node:test";
import { dialPeer } from "../consensus/transport/peer-address.ts";
import type { Address, ByteSocket, Network } from "../platform/network.ts";
import type { Platform } from "../platform/platform.ts";
import type { TlsEndpoint } from "../platform/tls.ts";
import {
  DEFAULT_FEATURE_GATES,
  httpUrl,
  type MemberConfig,
  memberConfig,
} from "../replica/config.ts";
import { Listeners } from "./listeners.ts";
import { MemberTls } from "./tls-network.ts";

/** Dials `url`, and returns the name that its certificate needs and the source address. */
function dial(url: string, config: Partial<MemberConfig> = {}): Promise<unknown[]> {
  return new Promise((resolve, reject) => {
    let source: string | undefined;
    const network: Partial<Network> = {
      connect: (address, connected) => {
        source = address.localHost;
        connected({} as ByteSocket);
      },
    };
    const endpoint: Partial<TlsEndpoint> = { connect: (_, name) => resolve([name, source]) };
    const world = { network, logger: { log: () => {} }, openTls: async () => endpoint };
    const tls = new MemberTls(
      memberConfig({ dataDir: "d", ...config }),
      world as unknown as Platform,
      () => Infinity,
    );
    dialPeer(tls.platform, url, () => resolve(["plaintext", source]), reject);
  });
}

test("a dialled peer must prove its host, or the SRV domain if no CA is configured", async () => {
  assert.deepEqual(await dial("http://a:1"), ["plaintext", undefined]);
  assert.deepEqual(await dial("https://[::1]:1"), ["::1", undefined]);
  assert.deepEqual(await dial("unixs://a:1"), ["a", undefined]);
  const srv = { discoverySrv: "example.com" };
  assert.deepEqual(await dial("https://a:1", srv), ["example.com", undefined]);
  assert.deepEqual(await dial("https://a:1", { ...srv, peerTls: { trustedCaFile: "ca" } }), [
    "a",
    undefined,
  ]);
});

test("SetMemberLocalAddr dials from the first routable advertised address", async () => {
  const hosts = ["name", "127.0.0.1", "::", "10.0.0.7", "10.0.0.8"];
  const config = { initialAdvertisePeerUrls: hosts.map((host) => httpUrl(host, 1)) };
  const featureGates = { ...DEFAULT_FEATURE_GATES, SetMemberLocalAddr: true };
  assert.deepEqual(await dial("https://a:1", config), ["a", undefined]);
  assert.deepEqual(await dial("https://a:1", { ...config, featureGates }), ["a", "10.0.0.7"]);
});

test("a TLS peer listener checks source addresses and never accepts plaintext", async () => {
  const uses: Address["tls"][] = [];
  const listeners = new Listeners({
    connect: () => {},
    listen: (address, _, ready) => {
      uses.push(address.tls);
      ready({ address, close: () => {} });
    },
  });
  const urls = [httpUrl("::1", 1), httpUrl("::1", 1, "https")];
  for (const kind of ["peer", "client"] as const) await listeners.bind(kind, urls, { accept() {} });
  assert.deepEqual(uses, [
    undefined,
    { offersHttp2: false, allowsPlaintext: false, checksRemoteAddress: true },
    { offersHttp2: true, allowsPlaintext: true, checksRemoteAddress: false },
  ]);
});
