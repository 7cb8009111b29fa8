import assert from "node:assert/strict";
import { test } from "node:test";
import { existsBetweenReplacements, type Files, replace } from "./windows.ts";

/** A folder with Windows' rules, in which the file "old" is open. Names map to contents. */
function folder(hasLinks = true) {
  const names = new Map([
    ["db", "old"],
    ["db.tmp", "new"],
  ]);
  const fail = (code: string): never => {
    throw Object.assign(new Error(code), { code });
  };
  const files = {
    existsSync: (path: string) => names.has(path),
    statSync: (path: string) => (names.has(path) ? { isFile: () => true } : fail("ENOENT")),
    rmSync: (path: string) => void names.delete(path),
    linkSync(from: string, to: string) {
      if (!hasLinks) fail("EISDIR");
      if (names.has(to)) fail("EEXIST");
      names.set(to, names.get(from) ?? fail("ENOENT"));
    },
    renameSync(from: string, to: string) {
      const content = names.get(from) ?? fail("ENOENT");
      if (names.get(to) === "old") fail("EPERM");
      names.delete(from);
      names.set(to, content);
    },
  };
  /** The same calls. Before call number `at`, `act` runs. */
  const interrupted = (at: number, act: () => void): Files => {
    let count = 0;
    const entries = Object.entries(files).map(([name, call]) => [
      name,
      (from: string, to: string) => {
        if (count++ === at) act();
        return call(from, to);
      },
    ]);
    return Object.fromEntries(entries) as Files;
  };
  return { names, files: files as unknown as Files, interrupted };
}

/** A replacement makes fewer calls than this. */
const CALLS = Array.from({ length: 10 }, (_, at) => at);

for (const hasLinks of [true, false]) {
  test(`a crash at any call leaves the old or the new file (hard links: ${hasLinks})`, () => {
    const outcomes = new Set<string>();
    for (const at of CALLS) {
      const running = folder(hasLinks);
      const { names, files } = folder(hasLinks);
      const keep = (): void => {
        names.clear();
        for (const [name, content] of running.names) names.set(name, content);
      };
      replace("db.tmp", "db", running.interrupted(at, keep));
      assert.ok(existsBetweenReplacements("db", files), `call ${at}`);
      outcomes.add(
        [...names]
          .map((entry) => entry.join("="))
          .sort()
          .join(),
      );
    }
    assert.deepEqual([...outcomes], ["db.tmp=new,db=old", "db=new"]);
  });

  test(`another process finds the name taken at any call (hard links: ${hasLinks})`, () => {
    for (const at of CALLS) {
      const { names, files, interrupted } = folder(hasLinks);
      let isFound = true;
      const look = (): void => void (isFound = existsBetweenReplacements("db", files));
      replace("db.tmp", "db", interrupted(at, look));
      assert.ok(isFound, `call ${at}`);
      assert.deepEqual([...names], [["db", "new"]], `call ${at}`);
    }
  });
}

test("a look that the first step of a replacement interrupts still finds the file", () => {
  for (const at of CALLS) {
    const { files, interrupted } = folder();
    const firstStep = (): void => files.renameSync("db", "db.replaced");
    assert.ok(existsBetweenReplacements("db", interrupted(at, firstStep)), `call ${at}`);
  }
});

test("a replacement that fails gives the old file its name back", () => {
  const { names, interrupted } = folder();
  const loseNewFile = (): void => void names.delete("db.tmp");
  assert.throws(() => replace("db.tmp", "db", interrupted(3, loseNewFile)), /ENOENT/);
  assert.deepEqual([...names], [["db", "old"]]);
});
