// Apart from checks.ts, because a page that only publishes and searches loads that whole file.

/** Throws a RangeError that names the option unless its value is a number in this range. */
export function checkNumber(name: string, value: unknown, { min, max = Infinity, isInteger }: Range): void {
  if (typeof value === "number" && value >= min && value <= max && (!isInteger || Number.isInteger(value)))
    return;
  const range = max === Infinity ? `of at least ${min}` : `from ${min} to ${max}`;
  const given = typeof value === "string" ? JSON.stringify(value) : String(value);
  throw new RangeError(`${name} must be ${isInteger ? "an integer" : "a number"} ${range}, not ${given}`);
}

interface Range {
  readonly min: number;
  readonly max?: number;
  readonly isInteger?: boolean;
}
