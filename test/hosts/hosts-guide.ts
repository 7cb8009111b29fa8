/** What the suites `docker` and `systemd` share: docs/guides/hosts.md, and failing backups. */
import type { Box } from "./machines/box.ts";
import { Guide } from "./machines/guide.ts";

/** The blocks of the guide that each suite runs. Together they are all of its blocks. */
const BLOCKS = {
  systemd: ["systemd/1", "back-up-and-restore/1", "back-up-and-restore/2"],
  docker: [
    "containers/1",
    "containers/2",
    "containers/3",
    "three-members-with-compose/1",
    "three-members-with-compose/2",
  ],
};

/** A new reader of the guide. */
export function hostsGuide(): Guide {
  return new Guide("docs/guides/hosts.md");
}

/** The argument of `Guide.assertAllRun` for the blocks that the other suite runs. */
export function blocksOf(suite: keyof typeof BLOCKS): Record<string, string> {
  return Object.fromEntries(BLOCKS[suite].map((name) => [name, `the suite ${suite} runs it`]));
}

/** Ways to spoil a backup. Each script runs in the directory of the backups. */
export const SPOILED_BACKUPS: Readonly<Record<string, string>> = {
  missing: "find . -mindepth 1 -delete",
  damaged: `find . -type f -size +200c | while read -r file; do
    middle=$(($(stat -c %s "$file") / 2))
    printf damaged | dd of="$file" bs=1 seek=$middle conv=notrunc status=none
  done`,
};

/** Runs `body` while the backups in `dir` are spoiled, and then puts the good files back. */
export async function withSpoiledBackup(
  box: Box,
  { dir, how }: { readonly dir: string; readonly how: string },
  body: () => Promise<void>,
): Promise<void> {
  await box.run(`cp -a ${dir} /root/good-backup\ncd ${dir}\n${SPOILED_BACKUPS[how]}`);
  try {
    await body();
  } finally {
    await box.run(`find ${dir} -mindepth 1 -delete\ncp -a good-backup/. ${dir}\nrm -r good-backup`);
  }
}
