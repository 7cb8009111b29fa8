import { Queue } from "../base/queue.ts";
import type { Clock } from "../platform/clock.ts";

/** Work that is done in slices, between which the sockets have their turn. */
export interface Job {
  /**
   * Works for well below a millisecond; true when the job is over (it then is not called again).
   */
  step(): boolean;
}

/** Time for all jobs together in one turn of the event loop. */
const TURN_MS = 0.5;

/** The jobs of one owner, in turn. */
interface Line {
  readonly owner: unknown;
  readonly places: Queue<Place>;
  /** Jobs that were dropped since the empty places were taken out. */
  drops: number;
}

/** Where a job waits. */
interface Place {
  /** Null once it is dropped. */
  job: Job | null;
  readonly line: Line;
}

/**
 * Runs jobs round robin: a long one delays neither short ones nor requests. Those of one owner
 * share what others have for a single one.
 */
export class JobRunner {
  readonly #clock: Clock;
  readonly #later: (turn: () => void) => void;
  /** Who has jobs, and whose turn it is. */
  readonly #owners = new Queue<Line>();
  readonly #lineOf = new Map<unknown, Line>();
  readonly #placeOf = new Map<Job, Place>();
  #scheduled = false;

  /** `later`: calls each turn when its time has come; by default in the next turn of the loop. */
  constructor(clock: Clock, later = (turn: () => void): void => clock.defer(turn)) {
    this.#clock = clock;
    this.#later = later;
  }

  /** `owner`: whose it is, such as a client's address; without it the job is its own. */
  add(job: Job, owner: unknown = job): void {
    let line = this.#lineOf.get(owner);
    if (line === undefined) {
      line = { owner, places: new Queue(), drops: 0 };
      this.#lineOf.set(owner, line);
      this.#owners.push(line);
    }
    const place = { job, line };
    line.places.push(place);
    this.#placeOf.set(job, place);
    this.#schedule();
  }

  /**
   * Lets go of `job` at once, if it is there. Behind thousands of others its next step may be a
   * minute away, and what the job of a dead call holds is counted nowhere.
   */
  drop(job: Job): void {
    const place = this.#placeOf.get(job);
    if (place === undefined) return;
    this.#placeOf.delete(job);
    place.job = null;
    const { line } = place;
    line.drops += 1;
    if (line.drops <= line.places.size / 2) return;
    line.drops = 0;
    for (let left = line.places.size; left > 0; left -= 1) {
      const next = line.places.shift()!;
      if (next.job !== null) line.places.push(next);
    }
  }

  /** Drops all jobs: the store they work on is about to be closed. */
  stop(): void {
    this.#owners.clear();
    this.#lineOf.clear();
    this.#placeOf.clear();
  }

  #schedule(): void {
    if (this.#scheduled || this.#owners.size === 0) return;
    this.#scheduled = true;
    this.#later(this.#turn);
  }

  readonly #turn = (): void => {
    this.#scheduled = false;
    const deadlineMs = this.#clock.monotonicMs() + TURN_MS;
    do {
      if (this.#owners.size === 0) return;
      this.#stepOf(this.#owners.shift()!);
    } while (this.#clock.monotonicMs() < deadlineMs);
    this.#schedule();
  };

  #stepOf(line: Line): void {
    const place = line.places.shift();
    if (place !== undefined) this.#stepAt(place);
    // It may have stopped everything.
    if (this.#lineOf.get(line.owner) !== line) return;
    if (line.places.size > 0) this.#owners.push(line);
    else this.#lineOf.delete(line.owner);
  }

  #stepAt(place: Place): void {
    const { job, line } = place;
    if (job === null) return;
    if (!job.step()) line.places.push(place);
    // Its last step may have added it anew.
    else if (this.#placeOf.get(job) === place) this.#placeOf.delete(job);
  }
}
