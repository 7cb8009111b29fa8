/** Only the type, which `src/base/text.ts` names. A browser has no such class. */
interface Buffer extends Uint8Array {
  toString(encoding?: string, start?: number, end?: number): string;
  write(text: string, at: number, encoding: string): number;
}
