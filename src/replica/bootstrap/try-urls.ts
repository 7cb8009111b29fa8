import {
  type PeerResponse,
  sendRequest,
  type PeerRequest,
} from "../../consensus/transport/http-client.ts";
import type { Platform } from "../../platform/platform.ts";

/** A request that can go to several addresses. */
export interface MultiUrlRequest extends Omit<PeerRequest, "url"> {
  readonly urls: readonly string[];
}

/** Tries each URL until `read` accepts a response. `done` gets null if it accepts none. */
export function tryUrls<T>(
  platform: Pick<Platform, "clock" | "network">,
  { urls, ...request }: MultiUrlRequest,
  read: (answer: PeerResponse) => T | null,
  done: (found: T | null) => void,
): void {
  const [url, ...rest] = urls;
  if (url === undefined) {
    done(null);
    return;
  }
  sendRequest(platform, { ...request, url }, (answer) => {
    const found = answer === null ? null : read(answer);
    if (found === null) tryUrls(platform, { ...request, urls: rest }, read, done);
    else done(found);
  });
}
