// Chooses a member's key space, and loads the code of federation or shards only if it is needed.
import type * as federation from "../federation/federation.ts";
import type { Disk } from "../platform/disk.ts";
import { loadModule } from "../platform/node/assets.ts";
import { FEDERATION, FEDERATION_RECORD } from "../proto/features.ts";
import type { MemberConfig } from "../replica/config.ts";
import type { KeySpaceHost } from "../replica/key-space/host.ts";
import { LocalKeySpace } from "../replica/key-space/local.ts";
import type { KeySpaceProvider, ProviderOptions } from "../replica/key-space/provider.ts";
import { Marks } from "../storage/marks.ts";
import { type OtherLayoutError, StartError } from "../replica/start-error.ts";
import type { KeySpace } from "../service/key-space.ts";
import { shardsDirOf } from "../storage/member-dirs.ts";
import { readEntry } from "../storage/schema/entry.ts";

/** The kind of key space that a member's flags and data directory call for. */
export interface KeySpaceChoice {
  /** The configuration of the member's replica. */
  readonly config: MemberConfig;
  readonly newProvider: (options: ProviderOptions) => KeySpaceProvider;
}

/** Writes nothing. @throws StartError if the flags do not fit the data directory. */
export async function chooseKeySpace(disk: Disk, config: MemberConfig): Promise<KeySpaceChoice> {
  if (config.shards === 0 && !disk.existsSync(shardsDirOf(config))) {
    return { config, newProvider: singleGroupProvider };
  }
  if (config.quotaPrefixPercent !== 0) {
    throw new StartError(
      "--quota-prefix-percent cannot be used in a cluster with shards",
      "Remove the flag, or the variable ETCD_QUOTA_PREFIX_PERCENT.",
    );
  }
  const { controlConfig, Sharding } = await import("../shards/sharding.ts");
  return { config: controlConfig(disk, config), newProvider: (options) => new Sharding(options) };
}

/** Prepares the directory of a joining member for its cluster's layout. @throws StartError */
export async function adoptLayout(
  disk: Disk,
  config: MemberConfig,
  cause: OtherLayoutError,
): Promise<void> {
  (await import("../shards/sharding.ts")).adoptLayout(disk, config, cause);
}

/** For a member with one Raft group. Its key space is local or federated, and has no files. */
export function singleGroupProvider(): KeySpaceProvider {
  return {
    *opening() {},
    newKeySpace(host) {
      const local = new LocalKeySpace(host, (own) => newFederation(host, own, "running"));
      return mayBeFederated(host) ? newFederation(host, local, "opening") : local;
    },
    opened: () => {},
    servePeer: () => null,
    damageOf: () => null,
    openPaths: () => [],
    freeze: () => {},
    fail: () => {},
    handOver: (done) => done(),
    close: (done) => done(),
  };
}

function newFederation(
  ...args: ConstructorParameters<typeof federation.FederatedKeySpace>
): KeySpace {
  // A log entry can enable the feature, and apply cannot wait for `import()`.
  const { FederatedKeySpace } = loadModule("src/federation/federation.ts") as typeof federation;
  return new FederatedKeySpace(...args);
}

/**
 * True in a federation, for a member that one has fenced, for data that was restored from one, and
 * if the flags suggest one. In the last two cases the member may have lost its state, so it looks
 * for other clusters before it serves.
 */
function mayBeFederated({ config, membership, storage, platform }: KeySpaceHost): boolean {
  const { standbyOf, name, advertiseUrls, credentials } = config.federation;
  if (standbyOf.length > 0 || membership.features.includes(FEDERATION)) return true;
  const hasFlags = [name, ...advertiseUrls, credentials.user, credentials.certFile].some(Boolean);
  if (hasFlags || new Marks(platform.disk, config.dataDir).has("fenced")) return true;
  return readEntry(storage.backend, FEDERATION_RECORD) !== null;
}
