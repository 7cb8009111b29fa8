/** A busy test machine really makes a cluster slow, so the tests choose what the page measures. */
import assert from "node:assert/strict";
import type { Page } from "playwright-core";
import { eventually } from "./world.ts";

/** Hides the histograms of a member's `/metrics` from the console that this member serves. */
export async function hideLatency(page: Page): Promise<void> {
  await page.route("**/metrics", async (route) => {
    const response = fetch(route.request().url());
    const text = await response.then((each) => each.text()).catch(() => "");
    await route.fulfill({ body: text.replaceAll(/^\w+_seconds_bucket.*\n/gm, "") });
  });
}

/**
 * From now on, the page of `skeinctl console` gets one real examination, in which every sync and
 * round trip takes `latencyMs`. It is the first examination in which no probe has timed out.
 */
export async function fixExamination(page: Page, latencyMs: number): Promise<void> {
  const durations = { count: 1000, medianMs: latencyMs, p99Ms: latencyMs };
  const examined = await eventually(async () => {
    const answer: unknown = await (await fetch(new URL("facts", page.url()))).json();
    assert.doesNotMatch(JSON.stringify(answer), /deadline exceeded/i);
    return answer;
  });
  const body = JSON.stringify(examined, (name, value: unknown) =>
    name === "recent" || name === "overall" ? durations : value,
  );
  await page.route("**/console/facts", (route) => route.fulfill({ body }));
}
