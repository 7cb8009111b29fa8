/** The time between SIGTERM and SIGKILL for a program that we end, as in `consul lock`. */
export const PROGRAM_GRACE_MS = 5000;
