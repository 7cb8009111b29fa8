import { test } from "node:test";
import { caseName, type PolicyCase, policyCases, runPolicyCase } from "./policy.ts";

const LARGE = "an old large value";
const SMALL = "an old small value";
const FILL = "writes past the quota";
const READ = "writes that read the key";
/** Each finder, place and state occurs at least once. The first four cases were found in trials. */
const SAMPLE: readonly PolicyCase[] = [
  { finder: "HashKV", place: LARGE, state: "three members, one down" },
  { finder: "a list", place: LARGE, state: "a single member" },
  { finder: "a Raft snapshot", place: LARGE, state: "three members, one down" },
  { finder: "a snapshot", place: LARGE, state: "a single member" },
  { finder: "a Raft snapshot", place: "an old small value", state: "three members, one down" },
  { finder: "a get", place: "a current small value", state: "three members" },
  { finder: "a transaction", place: "a current medium value", state: "a single member" },
  { finder: "a watch", place: "an old medium value", state: "two members" },
  { finder: "a compaction", place: "an old small value", state: "a single member" },
  { finder: "a defragmentation", place: "a current large value", state: "a single member" },
  { finder: "the scrubber", place: LARGE, state: "three members, two damaged" },
  { finder: "Hash", place: "an old small value", state: "five members, two damaged" },
  { finder: "a get", place: "an old small value", state: "three members, two damaged" },
  { finder: "a start", place: LARGE, state: "a single member" },
  { finder: "a start", place: "an old medium value", state: "three members, one down" },
  { finder: "a start", place: "a current small value", state: "two members" },
  { finder: "a compaction", place: "a current medium value", state: "a single member" },
  { finder: "an election", place: "a current large value", state: "a single member" },
  { finder: "a backup", place: "a branch page", state: "two members" },
  { finder: "a get", place: SMALL, state: "five members, one down" },
  {
    finder: "a get",
    place: SMALL,
    state: "five members, one down",
    isFollower: true,
    sequel: FILL,
  },
  { finder: "a get", place: SMALL, state: "five members, one frozen", sequel: FILL },
  { finder: "a get", place: SMALL, state: "five members, two down", sequel: FILL },
  { finder: "a get", place: SMALL, state: "five members, one down, two damaged" },
  { finder: "a get", place: "a current large value", state: "a single member", sequel: READ },
  { finder: "a get", place: "a current small value", state: "two members", sequel: READ },
  { finder: "a get", place: LARGE, state: "a single member", sequel: "restarts" },
];

// With ALL_CASES=1, this file runs all combinations, which takes about fifteen minutes.
const cases = process.env["ALL_CASES"] === "1" ? policyCases() : SAMPLE;
for (const [at, each] of cases.entries()) test(caseName(each), () => runPolicyCase(each, at + 1));
