import { type Message, MessageType } from "../../raft/message.ts";

/**
 * Drops the answer to an append that only announced the commit index. At light load the leader
 * sends such an append after every write, and the answers, which repeat the previous ones, would be
 * a quarter of all messages.
 *
 * Raft tolerates lost messages. Only the first repetition is dropped, so a leader that missed the
 * original learns the index one heartbeat later.
 */
export class RepeatedAcks {
  #term = 0;
  #index = 0;
  #hasDropped = false;

  /** Whether to drop `response`. Call it for each response in order, with the commit index. */
  drops(response: Message, commitIndex: number): boolean {
    const { type, term, index, reject } = response;
    if (type !== MessageType.appResp || reject) return false;
    if (term !== this.#term || index !== this.#index) {
      this.#term = term;
      this.#index = index;
      this.#hasDropped = false;
      return false;
    }
    if (this.#hasDropped || commitIndex < index) return false;
    this.#hasDropped = true;
    return true;
  }
}
