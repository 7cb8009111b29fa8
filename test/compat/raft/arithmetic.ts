import type { Prng } from "../../../src/base/prng.ts";

const COMMANDS = 40;
const VOTERS_MAX = 9;
/**
 * Few ids, so that the two halves share some voters and some are named twice. Up to 14, so that
 * some print as a letter in hexadecimal.
 */
const IDS_MAX = 14;
const INDEX_MAX = 12;

/**
 * Random commands about quorums: simple and joint majorities, empty halves, and voters that are
 * named twice.
 */
export function randomQuorums(prng: Prng): readonly string[] {
  return Array.from({ length: COMMANDS }, () => {
    const ids = (): readonly string[] =>
      Array.from({ length: prng.between(1, VOTERS_MAX) }, () => String(prng.between(1, IDS_MAX)));
    const incoming = ids();
    const outgoing = ids();
    const form = prng.below(4);
    const named = form === 0 ? incoming : form === 1 ? outgoing : [...incoming, ...outgoing];
    const isVote = prng.chance(0.5);
    const value = (): string => {
      if (prng.chance(0.2)) return "_";
      return isVote ? "yn"[prng.below(2)]! : String(prng.between(1, INDEX_MAX));
    };
    const values = Array.from({ length: new Set(named).size }, value).join(",");
    const halves = [
      `cfg=(${incoming.join(",")}) cfgj=zero`,
      `cfg=(${outgoing.join(",")})`,
      `cfg=(${incoming.join(",")}) cfgj=(${outgoing.join(",")})`,
    ];
    const asked = isVote ? `votes=(${values})` : `idx=(${values})`;
    return `${isVote ? "vote" : "committed"} ${halves[Math.min(form, 2)]} ${asked}`;
  });
}

/** Random changes of the membership, one after another. Most of them are allowed. */
export function randomConfChanges(prng: Prng): readonly string[] {
  const changes = (count: number): string =>
    Array.from({ length: count }, () => `${"vvvlru"[prng.below(6)]}${prng.below(7)}`).join(" ");
  return Array.from({ length: COMMANDS }, () => {
    const kind = prng.below(10);
    if (kind < 5) return `simple\n${changes(prng.between(1, 2))}`;
    if (kind < 7) return "leave-joint";
    return `enter-joint autoleave=${prng.chance(0.5)}\n${changes(prng.below(5))}`.trim();
  });
}
