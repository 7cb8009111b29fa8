import assert from "node:assert/strict";
import { test } from "node:test";
import { httpUrl, memberConfig } from "../replica/config.ts";
import { movedUrls } from "./moved-urls.ts";

const MEMBER = { id: 0xabn, peerUrls: ["http://old:2380", "http://second:2380"] };
const at = (host: string) => ({ initialAdvertisePeerUrls: [httpUrl(host, 2380)] });

test("a member has moved only if its flags name none of its stored peer URLs", () => {
  const command = "skeinctl member update ab --peer-urls http://new:2380";
  assert.equal(movedUrls(MEMBER, at("new"))?.command, command);
  assert.equal(movedUrls(MEMBER, at("second")), null);
  assert.equal(movedUrls(MEMBER, memberConfig({ dataDir: "data" })), null, "the flag was left out");
});
