import type { Prng } from "../../../src/base/prng.ts";
import type { Step } from "./driver.ts";

const ID_MAX = 2n ** 63n - 1n;
const ID_MIN = -(2n ** 63n);

const grant = (lease: bigint): Step => ({ do: "grant", lease });
const revoke = (lease: bigint): Step => ({ do: "revoke", lease });
const lock = (name: string, lease: bigint): Step => ({ do: "lock", name, lease });
const cancel = (name: string, lease: bigint): Step => ({ do: "cancel", name, lease });
const unlock = (key: string): Step => ({ do: "unlock", key });
const put = (key: string, to = "free"): Step => ({ do: "put", key, to });
/** For a key without a lease, which etcd would also unlock, and Skein would not. */
const remove = (key: string): Step => ({ do: "delete", key });
const campaign = (name: string, lease: bigint, to: string): Step => ({
  do: "campaign",
  name,
  lease,
  to,
});
const proclaim = (name: string, lease: bigint, to: string, at?: bigint): Step => ({
  do: "proclaim",
  to,
  won: { name, lease, ...(at === undefined ? {} : { at }) },
});
const resign = (name: string, lease: bigint, at?: bigint): Step => ({
  do: "resign",
  won: { name, lease, ...(at === undefined ? {} : { at }) },
});
const leader = (name: string): Step => ({ do: "leader", name });
const observe = (name: string): Step => ({ do: "observe", name });
const compact: Step = { do: "compact" };

/** Unusual names and leases. */
function names(): Step[] {
  const leases = [1n, -1n, ID_MAX, ID_MIN, 2n ** 32n, 255n];
  const odd = ["", "/", "a/b", "a", "\0", "\u00ff", "é\n"];
  return [
    ...leases.map(grant),
    ...leases.flatMap((lease) => [lock(`l${lease}`, lease), lock(`l${lease}`, lease)]),
    ...odd.map((name) => lock(name, 1n)),
    ...odd.map((name) => leader(name)),
    lock("a", 77n),
    campaign("a", 77n, "x"),
    unlock(""),
    unlock("not there"),
    ...odd.map((name) => unlock(`${name}/1`)),
    ...leases.map(revoke),
  ];
}

/** Calls that have to wait, and how their wait ends. */
function waiting(): Step[] {
  return [
    ...[1n, 2n, 3n, 4n, 5n].map(grant),
    ...[1n, 2n, 3n, 4n, 5n].map((lease) => lock("l", lease)),
    compact,
    put("other"),
    compact,
    revoke(3n),
    cancel("l", 4n),
    unlock("l/1"),
    unlock("l/2"),
    unlock("l/5"),
    ...[grant(3n), put("m/0"), lock("m", 1n), lock("m", 3n), unlock("m/3"), revoke(1n)],
    remove("m/0"),
    ...[put("n/2"), lock("n", 2n), lock("n/x", 4n), lock("n", 5n), remove("n/2"), unlock("n/x/4")],
    ...[2n, 3n, 4n, 5n].map(revoke),
  ];
}

/** An election with several leaders. */
function election(): Step[] {
  return [
    ...[1n, 2n, 3n, 4n].map(grant),
    observe("e"),
    leader("e"),
    campaign("e", 1n, "one"),
    campaign("e", 1n, "one"),
    campaign("e", 1n, "another"),
    campaign("e", 2n, "two"),
    campaign("e", 3n, "three"),
    campaign("e", 4n, ""),
    proclaim("e", 1n, "again"),
    proclaim("e", 1n, "too old", 1n),
    proclaim("e", 2n, "before its time"),
    proclaim("absent", 2n, "made", 0n),
    proclaim("e", 77n, "no lease"),
    compact,
    resign("e", 1n, 1n),
    resign("e", 1n),
    resign("e", 1n),
    leader("e"),
    cancel("e", 3n),
    revoke(2n),
    leader("e"),
    revoke(4n),
    leader("e"),
    put("e/free"),
    put("e/free", "and again"),
    remove("e/free"),
    campaign("e", 1n, "last"),
    unlock("absent/2"),
    ...[1n, 3n].map(revoke),
  ];
}

/** Large values of leaders, which are sent in several frames. */
function largeValues(): Step[] {
  const value = (letter: string, bytes: number): string => letter.repeat(bytes);
  const sizes = [1000, 66_000, 140_000, 1_400_000, 10];
  return [
    ...[grant(1n), grant(2n), observe("v"), put("v/0", value("a", 1_400_000)), leader("v")],
    ...[observe("v0"), remove("v/0"), campaign("v", 1n, value("b", 1_400_000))],
    ...sizes.map((bytes) => proclaim("v", 1n, value("c", bytes))),
    ...[campaign("v", 2n, value("d", 200_000)), leader("v"), resign("v", 1n), leader("v")],
    ...[revoke(1n), revoke(2n)],
  ];
}

/** The programs that are the same in every run. */
export const SCRIPTED: Readonly<Record<string, readonly Step[]>> = {
  "names and leases": names(),
  "those who wait": waiting(),
  election: election(),
  "large values": largeValues(),
};

const LEASES = [1n, 2n, 3n, 4n, -5n, 2n ** 40n];
const NAMES = ["a", "b", "a/b"];

/** Random steps; at the end, all leases are revoked. */
export function randomProgram(prng: Prng, length: number): Step[] {
  const busy = new Set<string>();
  const name = (): string => NAMES[prng.below(NAMES.length)]!;
  const lease = (): bigint => LEASES[prng.below(LEASES.length)]!;
  const claim = (make: (name: string, lease: bigint) => Step): Step => {
    const to = name();
    const by = lease();
    // Only one call at a time for each key: the order of two would depend on the network.
    const id = `${to}/${by}`;
    if (busy.has(id)) {
      busy.delete(id);
      return prng.below(2) === 0 ? cancel(to, by) : unlock(`${to}/${by.toString(16)}`);
    }
    busy.add(id);
    return make(to, by);
  };
  const step = (): Step => {
    switch (prng.below(12)) {
      case 0:
        return revoke(lease());
      case 1:
      case 2:
        return grant(lease());
      case 3:
      case 4:
      case 5:
        return claim(lock);
      case 6:
      case 7:
        return claim((to, by) => campaign(to, by, `v${prng.below(3)}`));
      case 8:
        return proclaim(name(), lease(), `p${prng.below(9)}`);
      case 9:
        return resign(name(), lease());
      case 10:
        return prng.below(4) === 0 ? compact : leader(name());
      default:
        return unlock(`${name()}/${lease().toString(16)}`);
    }
  };
  return [
    ...LEASES.map(grant),
    observe("a"),
    observe("b"),
    ...Array.from({ length }, step),
    ...LEASES.map(revoke),
  ];
}
