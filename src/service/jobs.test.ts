import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../sim/world/clock.ts";
import { JobRunner } from "./jobs.ts";

test("jobs take turns until they are over, and none goes on after the end", () => {
  const clock = new VirtualClock();
  const jobs = new JobRunner(clock);
  const steps: string[] = [];
  const job = (name: string, count: number): void => {
    let left = count;
    jobs.add({
      step: () => {
        steps.push(name);
        left -= 1;
        return left === 0;
      },
    });
  };
  job("a", 3);
  job("b", 1);
  job("c", 2);
  clock.runUntilIdle();
  assert.equal(steps.join(""), "abcaca");
  steps.length = 0;
  job("d", 5);
  jobs.stop();
  clock.runUntilIdle();
  assert.deepEqual(steps, []);
});

test("an owner of a thousand jobs delays others no more than one job does", () => {
  const clock = new VirtualClock();
  const jobs = new JobRunner(clock);
  let steps = 0;
  const job = (count: number, done: () => void = () => {}) => {
    let left = count;
    const step = (): boolean => {
      steps += 1;
      left -= 1;
      if (left === 0) done();
      return left === 0;
    };
    return { step };
  };
  for (let i = 0; i < 1000; i += 1) jobs.add(job(20), "greedy");
  const ends: number[] = [];
  const note = (): void => void ends.push(steps);
  for (const owner of ["a", "b"]) jobs.add(job(10, note), owner);
  jobs.add(job(10, note));
  clock.runUntilIdle();
  assert.equal(steps, 20_030);
  assert.equal(ends.length, 3);
  assert.ok(
    ends.every((end) => end <= 40),
    ends.join(),
  );
});

test("a job that is dropped takes no more steps, and the others keep their order", () => {
  const clock = new VirtualClock();
  const jobs = new JobRunner(clock);
  let steps = "";
  const all = Array.from("abcdefg", (name) => ({
    step: (): boolean => {
      steps += name;
      if (name === "b") jobs.drop(all[1]!);
      return steps.length > 3;
    },
  }));
  for (const job of all) jobs.add(job, job === all[6] ? "other" : "one");
  for (const at of [0, 2, 2, 3, 6]) jobs.drop(all[at]!);
  clock.runUntilIdle();
  assert.equal(steps, "befef");
});
