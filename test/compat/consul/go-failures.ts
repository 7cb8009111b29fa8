export const NEEDS_NEWER_SERVER: string[] = [];
export const EXPECTED_FAILURES: Record<string, string[]> = {};
