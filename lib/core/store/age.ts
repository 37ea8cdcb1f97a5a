/** A calendar duration. */
export interface Age {
  readonly months: number;
  readonly days: number;
}

/**
 * Subtracts a calendar duration in UTC. A day that the target month lacks becomes that month's last day. An invalid date,
 * such as the end of a period without one, stays invalid.
 */
export function subtractAge(time: Date, age: Age): Date {
  if (Number.isNaN(time.getTime())) return time;
  const zoned = Temporal.Instant.fromEpochMilliseconds(time.getTime()).toZonedDateTimeISO("UTC");
  return new Date(zoned.subtract(age).epochMilliseconds);
}
