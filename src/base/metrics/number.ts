/** Go's `'g'` format, which Prometheus uses, switches to scientific notation at this exponent. */
const EXPONENT_FROM = 6;
/** Exponents below this also use scientific notation. */
const EXPONENT_BELOW = -4;

/**
 * A sample value in Prometheus' text format, as Go servers write it: the shortest decimal that
 * reads back as the same double; with an exponent of at least two digits from 1e+06 on and below
 * 1e-04; `+Inf`, `-Inf` and `NaN` by name.
 */
export function formatSample(value: number): string {
  if (value === Infinity) return "+Inf";
  if (value === -Infinity) return "-Inf";
  if (Number.isNaN(value)) return "NaN";
  if (value === 0) return "0";
  const scientific = value.toExponential();
  const cut = scientific.indexOf("e");
  const exponent = Number(scientific.slice(cut + 1));
  if (exponent >= EXPONENT_BELOW && exponent < EXPONENT_FROM) return String(value);
  const digits = Math.abs(exponent).toString().padStart(2, "0");
  return `${scientific.slice(0, cut)}e${exponent < 0 ? "-" : "+"}${digits}`;
}
