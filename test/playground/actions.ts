/** Random input for the playground, valid and not. */
import { type Action, MEMBER_NAMES, TERMINAL_NAMES } from "../../playground/shared/actions.ts";
import type { Prng } from "../../src/base/prng.ts";

const FAULTS = ["kill", "unplug", "freeze", "hang", "isolate", "restart", "remove"] as const;
const LINES = [
  "put color blue",
  "put 颜色 <b>蓝</b>",
  "put writer/3 mine",
  "put",
  'put "\\q',
  "get writer/ --prefix -w json",
  "get color --consistency=s --rev=2",
  "get a --command-timeout=0",
  "get a --dial-timeout=1ns --endpoints=nowhere:1",
  "get a --endpoints=,",
  "del writer/ --prefix",
  "txn -i",
  'value("color") = "blue"',
  "",
  "watch writer/ --prefix --rev=1",
  "watch -i",
  "lease grant 5",
  "lease list",
  "lease keep-alive 1",
  "lock job --ttl=5",
  "lock job -- ls",
  "compact 20",
  "compact 200 --physical",
  "member list -w table",
  "endpoint status --cluster -w table",
  "endpoint health",
  "help",
  "snapshot save a",
];

export function randomLine(prng: Prng): string {
  return prng.pick(LINES);
}

/** Heals often enough that the cluster has a quorum for most of the time. */
export function randomAction(prng: Prng): Action {
  const member = prng.pick(MEMBER_NAMES);
  const terminal = prng.pick(TERMINAL_NAMES);
  return prng.pick<Action>([
    [prng.pick(FAULTS), member],
    [prng.pick(FAULTS), member],
    ["link", member, prng.pick(MEMBER_NAMES)],
    ["heal", member],
    ["heal-all"],
    [prng.pick(["add", "add", "save"] as const)],
    ["type", terminal, member, randomLine(prng)],
    ["type", terminal, "", randomLine(prng)],
    [prng.pick(["interrupt", "crash"] as const), terminal],
  ]);
}
