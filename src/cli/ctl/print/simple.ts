import { byteText } from "../../../base/text.ts";
import type {
  AlarmResult,
  DeleteResult,
  KeyValue,
  MemberListResult,
  PutResult,
  RangeResult,
  TxnResult,
} from "../../../client/index.ts";
import { hexEscaped } from "../../../base/go/go-text.ts";
import type { Io } from "../io.ts";
import { printAll } from "./pieces.ts";
import { hashRows, memberRows, statusRows } from "./rows.ts";
import type { Rows } from "../../common/table.ts";
import type {
  EndpointHash,
  EndpointHealth,
  EndpointStatus,
  Printer,
  PrintOptions,
  WatchAnswer,
} from "./printer.ts";

/** Names of alarms by number; other alarms are shown as their number. */
export const ALARM_NAMES: readonly string[] = ["NONE", "NOSPACE", "CORRUPT"];

/** Prints responses in a form that people can read, and shells can split. */
export class SimplePrinter implements Printer {
  #io: Io;
  #options: PrintOptions;

  constructor(io: Io, options: PrintOptions) {
    this.#io = io;
    this.#options = options;
  }

  get(result: RangeResult): void {
    this.#kvs(result.kvs);
  }

  put(result: PutResult): void {
    this.#line("OK");
    if (result.prevKv !== undefined) this.#kvs([result.prevKv]);
  }

  del(result: DeleteResult): void {
    this.#line(String(result.deleted));
    this.#kvs(result.prevKvs);
  }

  txn(result: TxnResult): void {
    this.#line(result.succeeded ? "SUCCESS" : "FAILURE");
    for (const response of result.responses) {
      this.#line("");
      if (response.kind === "range") this.get(response.result);
      else if (response.kind === "put") this.put(response.result);
      else if (response.kind === "delete") this.del(response.result);
      else this.#line(`unexpected response ${response.kind}`);
    }
  }

  watch(answer: WatchAnswer): void {
    printAll(this.#io, answer.events, ({ type, kv, prevKv }) => {
      const previous = prevKv === undefined ? "" : this.#kvText(prevKv);
      return `${type.toUpperCase()}\n${previous}${this.#kvText(kv)}`;
    });
  }

  alarm(result: AlarmResult): void {
    for (const each of result.alarms) {
      const member = each.memberID === 0n ? "" : `memberID:${each.memberID} `;
      this.#line(`${member}alarm:${ALARM_NAMES[each.alarm] ?? each.alarm}`);
    }
  }

  memberList(result: MemberListResult): void {
    this.#rows(memberRows(result));
  }

  endpointHealth(list: readonly EndpointHealth[]): void {
    for (const { endpoint, took, error } of list) {
      if (error === "") {
        this.#line(`${endpoint} is healthy: successfully committed proposal: took = ${took}`);
      } else this.#io.err(`${endpoint} is unhealthy: failed to commit proposal: ${error}\n`);
    }
  }

  endpointStatus(list: readonly EndpointStatus[]): void {
    this.#rows(statusRows(list));
  }

  endpointHashKv(list: readonly EndpointHash[]): void {
    this.#rows(hashRows(list));
  }

  #rows({ rows }: Rows): void {
    for (const row of rows) this.#line(row.join(", "));
  }

  #kvs(kvs: readonly KeyValue[]): void {
    printAll(this.#io, kvs, (kv) => this.#kvText(kv));
  }

  #kvText({ key, value }: KeyValue): string {
    return (this.#options.valueOnly ? "" : this.#bytesLine(key)) + this.#bytesLine(value);
  }

  #bytesLine(bytes: Uint8Array): string {
    const text = byteText(bytes);
    return `${this.#options.hex ? hexEscaped(text) : text}\n`;
  }

  #line(text: string): void {
    this.#io.out(`${text}\n`);
  }
}
