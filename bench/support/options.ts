/** The parts that a comma-separated flag names, or all of them. */
export function choose<Part extends string>(
  only: string | undefined,
  parts: readonly Part[],
  flag: string = "only",
): readonly Part[] {
  const names = only?.split(",") ?? parts;
  if (names.some((name) => !parts.includes(name as Part)))
    throw new Error(`--${flag} takes a comma-separated list of: ${parts.join(", ")}.`);
  return parts.filter((part) => names.includes(part));
}

/** The value of a flag that must be a positive whole number. */
export function positive<Flag extends string>(
  values: Readonly<Record<NoInfer<Flag>, string>>,
  flag: Flag,
): number {
  if (!/^[1-9]\d*$/.test(values[flag])) throw new Error(`--${flag} must be a positive whole number.`);
  return Number(values[flag]);
}
