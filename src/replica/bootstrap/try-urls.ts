import { type Answer, ask, type Question } from "../../consensus/transport/http-client.ts";
import type { Platform } from "../../platform/platform.ts";

/** A request that can go to several addresses. */
export interface CommonQuestion extends Omit<Question, "url"> {
  readonly urls: readonly string[];
}

/**
 * Asks one URL after the other until `read` accepts an answer; `done` gets null when it accepted
 * none.
 */
export function tryUrls<T>(
  platform: Pick<Platform, "clock" | "network">,
  { urls, ...question }: CommonQuestion,
  read: (answer: Answer) => T | null,
  done: (found: T | null) => void,
): void {
  const [url, ...rest] = urls;
  if (url === undefined) {
    done(null);
    return;
  }
  ask(platform, { ...question, url }, (answer) => {
    const found = answer === null ? null : read(answer);
    if (found === null) tryUrls(platform, { ...question, urls: rest }, read, done);
    else done(found);
  });
}
