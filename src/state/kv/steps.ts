/** Keys or leaves that one step looks at. */
export const STEP_KEYS = 1000;

/**
 * Bytes of entries that one step reads or copies, and then the last one's: a value of a megabyte
 * takes some milliseconds.
 */
export const STEP_BYTES = 256 * 1024;
