/** What can be wrong with a run. "crash" is an exception in a member. */
export type ViolationKind = "crash" | "liveness" | "answer";

/** The exit codes of a failed suite, so that scripts can distinguish the failures. */
export const EXIT_CODES: Readonly<Record<ViolationKind, number>> = {
  crash: 3,
  liveness: 4,
  answer: 5,
};

/** Is thrown when a property does not hold. */
export class Violation extends Error {
  override readonly name = "Violation";
  readonly wrong: ViolationKind;

  constructor(wrong: ViolationKind, message: string) {
    super(message);
    this.wrong = wrong;
  }
}
