/**
 * The bits of the cluster id that a restore flips if its result differs from etcdutl's. Members of
 * both tools would diverge, so they must not be able to form one cluster.
 */
export const RESTORE_BITS = {
  /** etcdutl drops delete denials. */
  withDenials: 0xdd00n,
  /** etcdutl keeps alarms, and a member with one refuses entries that the others apply. */
  withoutAlarms: 0xaa_0000n,
  /** etcdutl drops the queue of a standby. */
  withQueue: 0x99_000000n,
} as const;

/**
 * The bits for a hash of the restored content. Two contents collide once in 2^24 restores, and the
 * remaining bits make a foreign cluster look related once in 2^37.
 */
const CONTENT_SHIFT = 32n;
const CONTENT_HASH_MAX = 0xff_ffffn;

const ALL_BITS = Object.values(RESTORE_BITS).reduce(
  (all, bits) => all | bits,
  CONTENT_HASH_MAX << CONTENT_SHIFT,
);

/**
 * The id for a cluster whose restored content has the hash `digest`, of at least 4 bytes. It always
 * differs from `clusterId`. Raft's transport then refuses the members of the old cluster, and those
 * that were restored from other content, even if they run etcd.
 */
export function clusterIdFor(digest: Uint8Array, clusterId: bigint): bigint {
  const word = BigInt(new DataView(digest.buffer, digest.byteOffset).getUint32(0));
  return clusterId ^ (((word % CONTENT_HASH_MAX) + 1n) << CONTENT_SHIFT);
}

/**
 * True if the hexadecimal `text` is `clusterId`, or an id that a restore makes of it. Such clusters
 * exchange no data. But one has replaced the other, so a guard against two writers must see both.
 */
export function isRelatedCluster(text: string | undefined, clusterId: bigint): boolean {
  if (text === undefined || !/^[0-9a-f]{1,16}$/u.test(text)) return false;
  const difference = BigInt(`0x${text}`) ^ clusterId;
  const isWhole = (bits: bigint): boolean => [0n, bits].includes(difference & bits);
  return (difference & ~ALL_BITS) === 0n && Object.values(RESTORE_BITS).every(isWhole);
}
