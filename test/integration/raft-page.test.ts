import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { stripTypeScriptTypes } from "node:module";
import path from "node:path";
import { test } from "node:test";
import { compileFunction } from "node:vm";
import * as raft from "../../src/raft/index.ts";
import { ROOT, withTempDir } from "./program.ts";

const PAGE = readFileSync(path.join(ROOT, "docs/reference/raft-library.md"), "utf8");
const EXAMPLE = stripTypeScriptTypes(/```ts\n(.*?)```/s.exec(PAGE)![1]!);

/** A message on its way, and whom to tell what became of it. */
type Letter = [message: raft.Message, report: (isDelivered: boolean) => void];

/** What the example makes, and the state that it was given: all commands in one text. */
interface Member {
  readonly node: raft.RawNode;
  readonly state: { readonly text: string };
  work(): void;
  compact(): void;
}

function runExample(id: bigint, post: Letter[]): Member {
  const state = {
    text: "",
    apply: (data: Uint8Array): string => (state.text += Buffer.from(data).toString()),
    restore: (data: Uint8Array): string => (state.text = Buffer.from(data).toString()),
    encode: (): Uint8Array => Buffer.from(state.text),
  };
  const disk = {
    save({ snapshot, entries, sync }: raft.Ready & { readonly sync: boolean }): void {
      assert.ok(sync || (snapshot === null && entries.length === 0), "acknowledged without a sync");
    },
  };
  const network = { send: (...letter: Letter) => post.push(letter) };
  const given = { ...raft, id, state, disk, network };
  const program = `${EXAMPLE}; return { node, state, work, compact };`;
  return compileFunction(program, Object.keys(given))(...Object.values(given)) as Member;
}

test("the example of raft-library.md catches a member up, though a snapshot is lost", () => {
  const post: Letter[] = [];
  const members = [1n, 2n, 3n].map((id) => runExample(id, post));
  const leader = members[0]!;
  const settle = (isLost: (message: raft.Message) => boolean = () => false): void => {
    for (const member of members) member.work();
    const letters = post.splice(0);
    for (const [message, report] of letters) {
      if (!isLost(message)) members[Number(message.to) - 1]!.node.step(message);
      report(!isLost(message));
    }
    if (letters.length > 0) settle(isLost);
  };
  const texts = (): string[] => members.map(({ state }) => state.text);
  settle();
  leader.node.campaign();
  settle();
  leader.node.propose(Buffer.from("a"));
  settle(({ to }) => to === 3n);
  leader.compact();
  leader.node.propose(Buffer.from("b"));
  settle(({ type }) => type === raft.MessageType.snap);
  assert.deepEqual(texts(), ["ab", "ab", ""]);
  leader.node.tick();
  settle();
  assert.deepEqual(texts(), ["ab", "ab", "ab"]);
});

test("another project that links the clone can import all three libraries", async () => {
  await withTempDir(async (cwd) => {
    writeFileSync(path.join(cwd, "package.json"), "{}");
    const flags = ["--offline", "--no-audit", "--no-bin-links", "--ignore-scripts"];
    execFileSync("npm", ["install", ...flags, ROOT], { cwd, stdio: "pipe" });
    const program = `
      import { startMember } from "skeindb";
      import { Client } from "skeindb/client";
      import { RawNode } from "skeindb/raft";
      console.log(startMember.name, Client.name, RawNode.name);`;
    const args = ["--conditions=skein-source", "-e", program];
    const output = execFileSync(process.execPath, args, { cwd, encoding: "utf8" });
    assert.equal(output, "startMember Client RawNode\n");
  });
});
