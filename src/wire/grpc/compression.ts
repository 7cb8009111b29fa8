/**
 * Longer messages are sent uncompressed (flag 0): compressing one would block for more than 3 ms.
 */
export const PACK_MAX_BYTES = 131_072;
