import { columnAt, Waits } from "../../src/cli/cluster/waits.ts";
import { PUT_TIMEOUT_MS } from "../../src/cli/cluster/writer.ts";
import { type Client, EtcdError } from "../../src/client/index.ts";
import { MEMBER_NAMES } from "../shared/actions.ts";
import type { BarView, WriterView } from "../shared/view.ts";
import type { World } from "./world.ts";
import { WriteCheck, WRITER_PREFIX } from "./write-check.ts";

/** Slow enough that a visitor can follow single puts in the picture. */
const PUT_INTERVAL_MS = 250;
const CHECK_INTERVAL_MS = 1000;
/** The writer uses its keys in turn, so the database does not grow. */
const KEYS = 50;
/** The writer waits if this many writes are not read back yet. */
const UNCHECKED_MAX = 500;
/** The chart shows half a minute. */
const BARS = 60;

/** Sends puts at a steady rate to all members, as `npm run cluster` does, and reads them back. */
export class Writer {
  readonly #world: World;
  readonly #client: Client;
  readonly #waits = new Waits();
  readonly #check: WriteCheck;
  #faultColumns: number[] = [];
  #timer: number | null = null;
  #sent = 0;

  constructor(world: World) {
    this.#world = world;
    this.#client = world.connect(MEMBER_NAMES);
    this.#check = new WriteCheck(this.#client, (kv) => /^#\d+$/.test(kv.text()));
    void this.#keepChecking();
  }

  /** Starts the writer, or stops it. The check goes on. */
  toggle(): void {
    if (this.#timer === null) return this.#tick();
    this.#world.clock.cancelTimer(this.#timer);
    this.#timer = null;
  }

  /** Marks the present time in the chart. */
  markFault(): void {
    const column = columnAt(this.#world.nowMs);
    this.#faultColumns = this.#faultColumns.filter((old) => old > column - BARS && old < column);
    this.#faultColumns.push(column);
  }

  view(): WriterView {
    const { nowMs } = this.#world;
    const { succeeded, failed } = this.#waits.total(nowMs);
    const first = Math.max(0, columnAt(nowMs) - BARS + 1);
    return {
      ...this.#check.verdicts,
      isOn: this.#timer !== null,
      isCheckBlocked: this.#check.isBlocked,
      acknowledged: succeeded,
      failed,
      bars: Array.from({ length: BARS }, (_, at) => this.#bar(first + at)),
    };
  }

  #bar(column: number): BarView {
    const { failed, waiting, longestMs } = this.#waits.between(
      column,
      column + 1,
      this.#world.nowMs,
    );
    return {
      longestMs: Math.round(longestMs),
      state: failed > 0 ? "failed" : waiting > 0 ? "waiting" : "succeeded",
      hasFault: this.#faultColumns.includes(column),
    };
  }

  #tick(): void {
    this.#timer = this.#world.clock.startTimer(PUT_INTERVAL_MS, () => this.#tick());
    if (this.#check.size < UNCHECKED_MAX) void this.#put();
  }

  async #put(): Promise<void> {
    this.#sent += 1;
    const key = WRITER_PREFIX + (this.#sent % KEYS);
    const value = `#${this.#sent}`;
    const end = this.#waits.begin(this.#world.nowMs);
    try {
      const { header } = await this.#client.kv.put(key, value, { timeoutMs: PUT_TIMEOUT_MS });
      this.#check.add({ key, value, revision: header.revision });
      this.#world.note(`writer ${value} at revision ${header.revision}`);
      end(this.#world.nowMs, "succeeded");
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      end(this.#world.nowMs, "failed");
    }
  }

  async #keepChecking(): Promise<never> {
    for (;;) {
      await this.#world.sleep(CHECK_INTERVAL_MS);
      await this.#check.round();
    }
  }
}
