// `npm run long -- nodes [--only REGEX] [--node VERSION] [--count N]`: what depends on the version
// of Node or on its private interfaces. CI runs it on the oldest version that we accept, and the
// full size also on the newest. The suite `package` runs the installed programs on the same ones.

import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../scripts/test/long.ts";
import { Choices } from "../compat/readers/choices.ts";
import { ROOT, withTempDir } from "../integration/program.ts";
import { output } from "../package/programs.ts";
import { checkDialingProgram, DIALING_PROGRAMS } from "./dialing-programs.ts";
import { hostileChains } from "./hostile-certificates.ts";
import { attackClient, attackMember, presentable } from "./hostile-handshakes.ts";
import { installNode, serverVersions } from "./versions.ts";

const CERTIFICATES = { ci: 40, full: 5000 } as const;
const TEST_FILES = [
  "scripts/start.test.ts",
  "src/cli/server/heap.test.ts",
  "src/platform/node/tls/endpoint.test.ts",
  "src/x509/handshake/dial.test.ts",
  // Some versions of Node crash on a name that is not text, or on a very long key usage.
  "test/integration/abuse/certificates.test.ts",
  "test/integration/abuse/dialers.test.ts",
];

/** Each check on each version is one scenario. */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const text = { type: "string" } as const;
  const { values } = parseArgs({
    args: [...args],
    options: { only: text, node: text, count: text },
  });
  const result = { passed: 0, failed: 0 };
  const check = async (name: string, work: (dir: string) => Promise<unknown>): Promise<void> => {
    if (!new RegExp(values.only ?? "").test(name)) return;
    const error = await withTempDir(work).then(() => null, String);
    console.log(error === null ? `ok: ${name}` : `FAILED: ${name}\n${error}`);
    result[error === null ? "passed" : "failed"] += 1;
  };
  const count = Number(values.count ?? CERTIFICATES[size]);
  const presented = presentable(hostileChains(new Choices(seed), count));
  console.log(`${presented.length} hostile chains`);
  const versions = values.node ? [values.node] : await serverVersions(size);
  for (const version of versions) {
    const node = await installNode(version);
    await check(`${version}: a client survives`, (dir) => attackClient({ node, dir, presented }));
    await check(`${version}: a member survives`, (dir) => attackMember({ node, dir, presented }));
    await check(`${version}: the tests pass`, () =>
      output(ROOT, [node, "--test", "--test-isolation=none", ...TEST_FILES]),
    );
  }
  for (const line of size === "full" ? DIALING_PROGRAMS : []) {
    await check(`bounded dialing: ${line}`, (dir) => checkDialingProgram(line, dir));
  }
  return result;
}
