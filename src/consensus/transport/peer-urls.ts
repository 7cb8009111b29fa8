import { assert } from "../../base/assert.ts";

/** The URLs of a peer. All connections to it use the current URL until that fails. */
export class PeerUrls {
  #urls: readonly string[] = [];
  #at = 0;

  /** `urls`: at least one. */
  constructor(urls: readonly string[]) {
    this.replace(urls);
  }

  get current(): string {
    return this.#urls[this.#at]!;
  }

  /**
   * Moves on to the next URL, if `url` is still current. Without this condition, two connections
   * that fail together would always skip the same URL.
   */
  failed(url: string): void {
    if (url === this.current) this.#at = (this.#at + 1) % this.#urls.length;
  }

  /** The member's URLs have changed. */
  replace(urls: readonly string[]): void {
    assert(urls.length > 0, "a peer without URLs");
    this.#urls = [...urls].sort();
    this.#at = 0;
  }
}
