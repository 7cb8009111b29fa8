import { assert } from "../../base/assert.ts";
import type { Prng } from "../../base/prng.ts";
import type { Platform } from "../../platform/platform.ts";
import type { VirtualClock } from "../world/clock.ts";
import { type CrashMode, VirtualDisk } from "../world/disk.ts";
import type { VirtualSwitch } from "../world/network.ts";
import { ProcessClock } from "../world/process-clock.ts";
import { SeededRandom } from "../world/random.ts";

/** The platform interfaces available to a simulated process. */
export type SimPlatform = Pick<Platform, "clock" | "disk" | "network" | "random">;

/** A program. It starts with what is on its disk, and runs until it is crashed. */
export type SimProcess<P> = (outside: SimPlatform) => P;

export interface MachineOptions<P> {
  readonly name: string;
  readonly clock: VirtualClock;
  readonly hub: VirtualSwitch;
  readonly prng: Prng;
  readonly program: SimProcess<P>;
  /** Range of the random latency of one disk operation. */
  readonly diskMs: { readonly min: number; readonly max: number };
}

/**
 * A simulated host with a disk, on which at most one process runs. The process can be crashed,
 * started and stalled at any moment, and its clock can run fast or slow.
 */
export class Machine<P> {
  readonly name: string;
  readonly #options: MachineOptions<P>;
  #disk: VirtualDisk;
  #clock: ProcessClock;
  #running: P | null = null;
  #isStalled = false;
  #isRetired = false;
  /** True from `unplug` until the peers learn that the process has ended. */
  #isUnplugged = false;
  #rate = 1;
  /** Shared with the disk, so that `slowDisk` affects the next operation. */
  readonly #diskMs: { min: number; max: number };

  constructor(options: MachineOptions<P>) {
    const { clock, prng, diskMs } = options;
    this.name = options.name;
    this.#options = options;
    this.#diskMs = { ...diskMs };
    this.#clock = new ProcessClock(clock);
    this.#disk = new VirtualDisk({
      clock,
      seed: prng.uint32(),
      latencyMs: this.#diskMs,
      complete: (callback) => this.#clock.complete(callback),
    });
  }

  /** The return value of the program, or null while the process is down. */
  get running(): P | null {
    return this.#running;
  }

  /** The disk of the running process, or of the next one. */
  get disk(): VirtualDisk {
    return this.#disk;
  }

  /** Gives the next process an earlier `fork` of this machine's disk. */
  replaceDisk(disk: VirtualDisk): void {
    assert(this.#running === null, `${this.name} runs`);
    this.#disk = disk;
  }

  get isStalled(): boolean {
    return this.#isStalled;
  }

  get rate(): number {
    return this.#rate;
  }

  start(): void {
    assert(this.#running === null, `${this.name} runs`);
    if (this.#isRetired) return;
    const { clock, hub, prng, name, program } = this.#options;
    if (this.#isUnplugged) this.#resetConnections();
    this.#clock = new ProcessClock(clock);
    this.#clock.setRate(this.#rate);
    this.#running = program({
      clock: this.#clock,
      disk: this.#disk,
      network: hub.host(name),
      random: new SeededRandom(prng.fork()),
    });
  }

  /**
   * Ends the process at any point of its work; see `VirtualDisk.crash` for what stays on the disk.
   */
  crash(mode: CrashMode): void {
    this.#resetConnections();
    this.#end(mode);
  }

  /** Like `crash("power")`, but the peers get no reset until the next `start` or `crash`. */
  unplug(): void {
    this.#isUnplugged = true;
    this.#options.hub.stall(this.name);
    this.#end("power");
  }

  #resetConnections(): void {
    this.#isUnplugged = false;
    this.#options.hub.crash(this.name);
  }

  #end(mode: CrashMode): void {
    this.#clock.die();
    this.#disk = this.#disk.crash(mode);
    this.#running = null;
    this.#isStalled = false;
  }

  /** Shuts the machine down permanently: later calls of `start` do nothing. */
  retire(): void {
    if (this.#running !== null) this.crash("kill");
    this.#isRetired = true;
  }

  /** Pauses the process. Its disk keeps working, and its socket buffers fill up. */
  stall(): void {
    this.#isStalled = true;
    this.#clock.stall();
    this.#options.hub.stall(this.name);
  }

  /** Resumes the process. It receives the missed events in event-loop order, timers first. */
  resume(): void {
    if (!this.#isStalled) return;
    this.#isStalled = false;
    this.#clock.resume();
    this.#options.hub.resume(this.name);
  }

  /**
   * Makes the clock of this process, and of later ones, run `rate` times as fast as the world's.
   */
  setRate(rate: number): void {
    this.#rate = rate;
    this.#clock.setRate(rate);
  }

  /** Sets the disk latency to `times` the configured latency. */
  slowDisk(times: number): void {
    const { min, max } = this.#options.diskMs;
    this.#diskMs.min = min * times;
    this.#diskMs.max = max * times;
  }
}
