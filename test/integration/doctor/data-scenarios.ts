/** Members whose data differs, although no alarm is raised. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { rmSync } from "node:fs";
import { connect, createServer, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo } from "node:net";
import type { Maker } from "../../compat/cluster/processes.ts";
import { Clinic, doctor, eventually, shell } from "./clinic.ts";
import { changeValue, skipEntries } from "./divergence.ts";
import { load } from "./member-scenarios.ts";

/** One member skips 20 entries, and is replaced. Then the two others skip some. */
export async function skippedEntries(maker: Maker): Promise<void> {
  await using clinic = await Clinic.start([maker, maker, maker]);
  const { cluster } = clinic;
  await skipEntries(clinic, 2, 20);
  const report = await clinic.expect("diverged");
  assert.equal(report.status, "critical");
  assert.match(report.findings[0]!.title, /^The data of m2 .* lacks 20 or more revisions/);
  {
    await using _load = load(clinic);
    clinic.flags += " --skip-keys";
    await clinic.expect("diverged");
  }
  await clinic.follow(report);
  await cluster.end(clinic.member(2), "SIGKILL");
  await clinic.paste(
    `skeinctl member add m2 --peer-urls=${clinic.member(2).peerUrl} ${clinic.flags.split(" ")[0]}`,
  );
  rmSync(clinic.member(2).dataDir, { recursive: true });
  cluster.join(clinic.member(2), cluster.members.slice(0, 2));
  await clinic.expect();

  await skipEntries(clinic, 2, 5);
  await skipEntries(clinic, 1, 3);
  await clinic.expect("diverged-cluster");
  await skipEntries(clinic, 1, 2);
  const ahead = await clinic.expect("diverged-ahead");
  assert.match(ahead.findings[0]!.title, /^The data of m0 .* has 5 or more/);
  assert.doesNotMatch(ahead.findings[0]!.commands.join(), /remove/);
  assert.equal((await clinic.follow(ahead)).match(/Snapshot saved/g)!.length, 3);
}

/** All revisions are equal, and one member has another value. Only the hash shows that. */
export async function otherValue(maker: Maker): Promise<void> {
  await using clinic = await Clinic.start([maker, maker, maker]);
  const { kv } = clinic.client;
  await changeValue(clinic, 1);
  const report = await clinic.expect("diverged-hash");
  assert.match(report.findings[0]!.title, /^The data of m1 /);
  const skipped = await doctor(`${clinic.flags} --skip-keys`);
  assert.equal(skipped.status, "healthy");
  assert.ok(skipped.unchecked.some(({ id }) => id === "hashes"));
  await kv.compact((await kv.put("a", "")).header.revision, { physical: true });
  await eventually(async () => {
    const { code, out } = await shell(`skeinctl doctor --skip-keys --hash ${clinic.flags}`);
    assert.match(out, /^CRITICAL +The data of m1 /m);
    assert.equal(code, 2);
  });
  await clinic.follow(report);
  await clinic.expect("two-voters");
}

/** A relay in front of a member never answers its first hash, and breaks off the second. */
export async function hungHash(maker: Maker): Promise<void> {
  await using clinic = await Clinic.start([maker, maker, maker]);
  const member = connect(`http://${clinic.member(0).endpoint}`).on("error", () => {});
  let hashes = 0;
  const relay = createServer().on("stream", (stream: ServerHttp2Stream, headers) => {
    stream.on("error", () => {});
    if (headers[":path"]!.endsWith("/HashKV")) {
      hashes += 1;
      if (hashes > 1) stream.session!.destroy();
      return;
    }
    const call = stream.pipe(member.request(headers)).on("error", () => {});
    let trailers = {};
    call.on("trailers", (each) => (trailers = each));
    call.on("response", (answer) => {
      if (stream.destroyed) return;
      stream.respond(answer, {
        waitForTrailers: !("grpc-status" in answer),
        endStream: "grpc-status" in answer,
      });
      stream.on("wantTrailers", () => stream.sendTrailers(trailers));
      if (!("grpc-status" in answer)) call.pipe(stream);
    });
  });
  await once(relay.listen(0, "127.0.0.1"), "listening");
  using stack = new DisposableStack();
  stack.defer(() => member.destroy());
  stack.defer(() => relay.close());
  const { port } = relay.address() as AddressInfo;
  const flags = `--endpoints=127.0.0.1:${port} --command-timeout=3s`;
  for (const expected of [1, 2]) {
    const report = await eventually(async () => {
      const each = await doctor(flags);
      assert.ok(hashes >= expected, JSON.stringify(each.unchecked));
      return each;
    });
    assert.equal(hashes, expected);
    assert.equal(report.status, "healthy");
    assert.match(report.unchecked.find(({ id }) => id === "hashes")!.text, /: m0: /);
  }
}
