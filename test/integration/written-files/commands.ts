/** Every command that writes files. `@` is the target, and `./` is the sandbox. */

/** A command of skeinutl or skeinctl. */
export interface Tool {
  readonly line: string;
  /**
   * What a successful run may do to its target: only add files there, replace that one file, change
   * the files in it, or nothing, since it needs the place only while it runs.
   */
  readonly may: "create" | "replace" | "change" | "borrow";
  /** A target with which it succeeds. Default: `new`, or `tmp` if it borrows. */
  readonly good?: string;
  /** A second place that it writes to. */
  readonly also?: string;
}

const KEY = "--encryption-key-file ./key";
const FROM = "--from ./backups";

export const TOOLS: readonly Tool[] = [
  { line: "skeinutl snapshot restore ./snap.db --data-dir @", may: "create" },
  { line: "skeinutl snapshot restore ./snap.db --data-dir @ --shards 2", may: "create" },
  {
    line: "skeinutl snapshot restore ./snap.db --data-dir ./missing --wal-dir @",
    may: "create",
    also: "missing",
  },
  { line: "skeinctl snapshot restore ./snap.db --data-dir @", may: "create" },
  { line: `skeinutl backup restore ${FROM} --data-dir @`, may: "create" },
  {
    line: `skeinutl backup restore ${FROM} --data-dir ./missing --wal-dir @`,
    may: "create",
    also: "missing",
  },
  { line: "skeinutl restore prepare @ --snapshot ./snap.db", may: "create" },
  { line: `skeinutl restore prepare @ ${FROM}`, may: "create" },
  { line: "skeinutl recover --data-dir ./stopped @", may: "create" },
  { line: "skeinutl shard export --data-dir ./sharded @", may: "create" },
  { line: "skeinctl snapshot save @", may: "replace" },
  { line: "skeinctl export --output @", may: "replace" },
  { line: "skeinutl defrag --timeout 1ms --data-dir @", may: "change", good: "stopped" },
  {
    line: "skeinutl migrate --timeout 1ms --force --target-version 3.6 --data-dir @",
    may: "change",
    good: "stopped",
  },
  { line: `skeinutl encrypt --timeout 1ms ${KEY} --data-dir @`, may: "change", good: "stopped" },
  {
    line: `skeinutl encrypt ${KEY} --data-dir ./stopped --wal-dir @`,
    may: "change",
    good: "wal",
    also: "stopped",
  },
  { line: `skeinutl decrypt --timeout 1ms ${KEY} --data-dir @`, may: "change", good: "encrypted" },
  { line: "skeinutl backup rebuild-catalog --from @", may: "change", good: "no-catalog" },
  { line: `skeinutl backup verify ${FROM} --temp-dir @`, may: "borrow" },
  { line: `skeinctl changes ${FROM} --temp-dir @`, may: "borrow" },
  { line: `skeinctl history k ${FROM} --temp-dir @`, may: "borrow" },
  { line: `skeinctl undo k ${FROM} --to-revision 2 --temp-dir @`, may: "borrow" },
];

/** A program that runs until a signal ends it. It may change the files in its target. */
export interface Service {
  readonly line: string;
  /** What it prints once it has written its files. */
  readonly ready: RegExp;
  /** True if a second one with the same target must be refused, and change nothing. */
  readonly isExclusive?: true;
}

export const SERVICES: readonly Service[] = [
  { line: "skein backup --to @", ready: /backing up/u },
  {
    line: "skein consul --http-addr 127.0.0.1:0 --dns-addr 127.0.0.1:0 --node n --data-dir @",
    ready: /serving|listening/u,
    isExclusive: true,
  },
  { line: "cluster 1 --data-dir @", ready: /Ctrl-C/u, isExclusive: true },
];

/** The other commands that take a file or a directory, with the reason why they have no row. */
export const OTHERS: Readonly<Record<string, string>> = {
  "skeinutl restore apply":
    "finds its directories as the server does; restore-file.test.ts injects its faults",
  "skeinctl defrag": "runs skeinutl defrag, and waits ten seconds for each lock",
  "skeinctl import": "only reads",
  "skeinctl migrate plan": "only prints",
  "skeinctl snapshot status": "only reads",
  "skeinutl check": "only reads",
  "skeinutl hashkv": "only reads",
  "skeinutl identity": "only reads",
  "skeinutl snapshot status": "only reads",
  "skein confd": "gets its targets from files; src/programs/confd tests their replacement",
  "skein zookeeper import": "only reads",
};
