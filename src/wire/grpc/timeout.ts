import { quoteHeader } from "./quote.ts";

/** Longer timeouts are clamped to this (95,000 years), which keeps deadlines below 2^53 ms. */
const TIMEOUT_MAX_MS = 3e15;

/** Most digits that the protocol allows. */
const DIGITS_MAX = 8;

function unitMs(unit: number): number {
  switch (unit) {
    case 0x48: // H
      return 3_600_000;
    case 0x4d: // M
      return 60_000;
    case 0x53: // S
      return 1000;
    case 0x6d: // m
      return 1;
    case 0x75: // u
      return 1e-3;
    case 0x6e: // n
      return 1e-6;
    default:
      return 0;
  }
}

/** Milliseconds (fractional) of a `grpc-timeout` value, or -1 when it is malformed. */
export function parseGrpcTimeout(value: string): number {
  const digits = value.length - 1;
  if (digits < 1 || digits > DIGITS_MAX) return -1;
  const unit = unitMs(value.charCodeAt(digits));
  if (unit === 0) return -1;
  let count = 0;
  for (let i = 0; i < digits; i++) {
    const digit = value.charCodeAt(i) - 0x30;
    if (digit < 0 || digit > 9) return -1;
    count = count * 10 + digit;
  }
  return Math.min(count * unit, TIMEOUT_MAX_MS);
}

/** Returns grpc-go's error text for a bad value, without the "malformed grpc-timeout" prefix. */
export function describeBadTimeout(value: string): string {
  if (value.length < 2) return `transport: timeout string is too short: ${quoteHeader(value)}`;
  if (value.length > DIGITS_MAX + 1) {
    return `transport: timeout string is too long: ${quoteHeader(value)}`;
  }
  if (unitMs(value.charCodeAt(value.length - 1)) === 0) {
    return `transport: timeout unit is not recognized: ${quoteHeader(value)}`;
  }
  return `strconv.ParseUint: parsing ${quoteHeader(value.slice(0, -1))}: invalid syntax`;
}

/** Encodes a duration as `grpc-timeout`, rounded up; 0 when it is not positive. */
export function encodeGrpcTimeout(timeoutMs: number): string {
  if (!(timeoutMs > 0)) return "0n";
  const steps: readonly [string, number][] = [
    ["u", 1e-3],
    ["m", 1],
    ["S", 1000],
    ["M", 60_000],
    ["H", 3_600_000],
  ];
  for (const [unit, size] of steps) {
    const count = Math.ceil(timeoutMs / size);
    if (count < 10 ** DIGITS_MAX) return `${count}${unit}`;
  }
  return "99999999H";
}
