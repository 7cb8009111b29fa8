/** The most kinds of lines that one throttle remembers. No overload reaches so many limits. */
const KINDS_MAX = 32;
/** By default, a kind names this many subjects in a period. A cluster has fewer members. */
const SUBJECTS_MAX = 32;

/** The field that counts the lines left out since the previous line. It is absent if none was. */
export type OmittedLines = { readonly "omitted-lines"?: number };

interface Kind {
  /** When each subject was logged, in ms, the earliest first. */
  readonly subjects: Map<string | number, number>;
  omitted: number;
}

/**
 * Keeps repeated lines from flooding the log, in bounded memory and without timers.
 *
 * A line has a kind, such as its message, and a subject, such as a client. Each pair is logged at
 * most once in a period. Each kind has its own limit on subjects, so that a flood of one kind does
 * not hide the others. A remote side may therefore choose the subject, but never the kind.
 */
export class LogThrottle {
  readonly #periodMs: number;
  readonly #subjectsMax: number;
  readonly #kinds = new Map<string, Kind>();
  /** The omitted lines of kinds that are not remembered. The next line of any kind reports them. */
  #omitted = 0;

  constructor(periodMs: number, subjectsMax = SUBJECTS_MAX) {
    this.#periodMs = periodMs;
    this.#subjectsMax = subjectsMax;
  }

  /** Returns the fields to add to the line about an event, or null if the line must be left out. */
  admit(nowMs: number, kindName = "", subject: string | number = ""): OmittedLines | null {
    const kind = this.#kinds.get(kindName) ?? this.#addKind(kindName, nowMs);
    if (kind === null) {
      this.#omitted += 1;
      return null;
    }
    this.#expire(kind, nowMs);
    if (kind.subjects.has(subject) || kind.subjects.size >= this.#subjectsMax) {
      kind.omitted += 1;
      return null;
    }
    kind.subjects.set(subject, nowMs);
    const omitted = kind.omitted + this.#omitted;
    kind.omitted = 0;
    this.#omitted = 0;
    return omitted === 0 ? {} : { "omitted-lines": omitted };
  }

  /** Like `admit`, for a lasting state that is polled. A count of the polls would say nothing. */
  isDue(nowMs: number, kindName = "", subject: string | number = ""): boolean {
    return this.admit(nowMs, kindName, subject) !== null;
  }

  #expire({ subjects }: Kind, nowMs: number): void {
    for (const [subject, loggedMs] of subjects) {
      if (nowMs - loggedMs < this.#periodMs) return;
      subjects.delete(subject);
    }
  }

  /** Returns null if `KINDS_MAX` other kinds were logged within the period. */
  #addKind(name: string, nowMs: number): Kind | null {
    for (const [otherName, other] of this.#kinds) {
      if (this.#kinds.size < KINDS_MAX) break;
      this.#expire(other, nowMs);
      if (other.subjects.size > 0) continue;
      this.#omitted += other.omitted;
      this.#kinds.delete(otherName);
    }
    if (this.#kinds.size >= KINDS_MAX) return null;
    const kind: Kind = { subjects: new Map(), omitted: 0 };
    this.#kinds.set(name, kind);
    return kind;
  }
}
