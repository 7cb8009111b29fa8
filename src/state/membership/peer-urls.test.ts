import assert from "node:assert/strict";
import { test } from "node:test";
import { readPeerUrls } from "./peer-urls.ts";

test("peer URLs are taken and refused as by etcd", () => {
  const fine = ["http://:1", "http://x:", "https://[::1]:2380", "unix://x:1", "http://x:1?a"];
  fine.push("http://a_b-c.example:1", "http://[FE80::1%25eth0]:1", "http://x:99999", "unix://x");
  for (const url of fine) assert.deepEqual(readPeerUrls([url]), [url]);
  const bad = ["", "x", "http://x", "ftp://x:1", "http://x:1/a", "http://x:abc", "http://a b:1"];
  for (const url of bad) assert.equal(readPeerUrls(["http://x:1", url]), null, url);
  // An etcd member that applies one of these URLs can no longer start.
  const fatal = ["http://[10.0.0.1]:1", "http://a%20b:1", "http://a\u0001b:1", "http://x:1?\u007f"];
  for (const url of [...fatal, "unix://a:b"]) assert.equal(readPeerUrls([url]), null, url);
  assert.equal(readPeerUrls([]), null);
  assert.deepEqual(readPeerUrls([" http://b:1", "http://a:1"]), ["http://a:1", "http://b:1"]);
});
