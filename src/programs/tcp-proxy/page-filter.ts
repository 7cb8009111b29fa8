import { byteText } from "../../base/text.ts";
import { isLocalClient, mayBeRebound, type PagePolicy } from "../../edge/http/origin.ts";
import type { ByteSocket } from "../../platform/network.ts";
import { requestOf } from "../../wire/http1/head.ts";
import { Http1Reader } from "../../wire/http1/message-reader.ts";

/** Members accept no longer first line. */
const REQUEST_LINE_BYTES_MAX = 8192;

/**
 * Recognises a rebound web page by the first request of its connection. A member cannot do that: it
 * does not see that the browser runs on the gateway's machine. A browser uses a connection for one
 * host name only, so the later requests need no check.
 */
export class PageFilter {
  #verdict: "open" | "passed" | "refused" = "open";
  #hasBegun = false;
  readonly #reader: Http1Reader;

  constructor(client: ByteSocket, policy: PagePolicy) {
    const decide = (isRefused: boolean): void => {
      this.#verdict = isRefused ? "refused" : "passed";
      this.#reader.stop();
    };
    this.#reader = new Http1Reader(
      {
        onHead(head) {
          const request = requestOf(head, client);
          decide(isLocalClient(request) && mayBeRebound(request, policy));
        },
        onBody() {},
        onEnd() {},
        // A page must not get past by a head that only etcd can read.
        onMalformed: () => decide(true),
      },
      false,
    );
  }

  /** The memory of an incomplete head. */
  get bufferedBytes(): number {
    return this.#reader.bufferedBytes;
  }

  /** Reads the client's next bytes. False if they complete a request head that is refused. */
  passes(chunk: Uint8Array): boolean {
    if (!this.#hasBegun) {
      const start = byteText(chunk.subarray(0, REQUEST_LINE_BYTES_MAX));
      if (!/^[!-~]+ \//.test(start)) this.#verdict = "passed";
      this.#hasBegun = true;
    }
    if (this.#verdict === "open") this.#reader.push(chunk);
    return this.#verdict !== "refused";
  }
}
