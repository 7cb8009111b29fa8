// Go's formats of a float64. JavaScript's `toFixed` rounds ties up, and Go rounds them to even.

/** The number 0.DIGITS × 10^point. Zero has no digits. */
interface Decimal {
  readonly digits: string;
  readonly point: number;
}

/** With the shortest precision, `%g` uses an exponent from 10 to this power on. */
const SHORTEST_EXPONENT_MIN = 6;

/**
 * Formats a finite number that is not negative, as `strconv.FormatFloat` does. Without a
 * `precision`, it writes the fewest digits that identify the number.
 */
export function formatFloat(value: number, verb: "e" | "f" | "g", precision?: number): string {
  let decimal = shortest(value);
  if (precision !== undefined) {
    const all = exact(value);
    const kept = { e: precision + 1, f: all.point + precision, g: Math.max(precision, 1) }[verb];
    decimal = round(all, kept);
  }
  const { digits, point } = decimal;
  const exponent = digits === "" ? 0 : point - 1;
  const limit = precision === undefined ? SHORTEST_EXPONENT_MIN : Math.max(precision, 1);
  const decimals = verb === "g" ? 0 : (precision ?? 0);
  if (verb === "e" || (verb === "g" && (exponent < -4 || exponent >= limit))) {
    const power = String(Math.abs(exponent)).padStart(2, "0");
    return `${fixed({ digits, point: 1 }, decimals)}e${exponent < 0 ? "-" : "+"}${power}`;
  }
  return fixed(decimal, decimals);
}

function fixed({ digits, point }: Decimal, decimalsMin: number): string {
  const whole = point > 0 ? digits.slice(0, point).padEnd(point, "0") : "0";
  const fraction = point >= 0 ? digits.slice(point) : "0".repeat(-point) + digits;
  const padded = fraction.padEnd(decimalsMin, "0");
  return padded === "" ? whole : `${whole}.${padded}`;
}

function normalized(digits: string, point: number): Decimal {
  const trimmed = digits.replace(/0+$/, "");
  return { digits: trimmed, point: trimmed === "" ? 0 : point };
}

function shortest(value: number): Decimal {
  const [mantissa, exponent] = value.toExponential().split("e");
  return normalized(mantissa!.replace(".", ""), Number(exponent) + 1);
}

/** Every float is n / 2^k, which is n × 5^k / 10^k. */
function exact(value: number): Decimal {
  let scaled = value;
  let k = 0;
  for (; !Number.isInteger(scaled); k++) scaled *= 2;
  const digits = String(BigInt(scaled) * 5n ** BigInt(k));
  return normalized(digits, digits.length - k);
}

function round({ digits, point }: Decimal, kept: number): Decimal {
  if (kept >= digits.length) return { digits, point };
  if (kept < 0) return normalized("", 0);
  const head = BigInt(digits.slice(0, kept));
  const tail = digits.slice(kept);
  const isUp = tail === "5" ? head % 2n === 1n : tail > "5";
  const rounded = String(isUp ? head + 1n : head);
  return normalized(rounded, point + rounded.length - kept);
}
