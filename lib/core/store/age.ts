/** A calendar duration. */
export interface Age {
  readonly months: number;
  readonly days: number;
}

/** Subtracts a calendar duration in UTC. A day that the target month lacks becomes that month's last day. */
export function subtractAge(time: Date, { months, days }: Age): Date {
  const [year, month, day] = [time.getUTCFullYear(), time.getUTCMonth() - months, time.getUTCDate()];
  const lastDay = new Date(Date.UTC(year, month + 1, 0)).getUTCDate();
  const at = new Date(time);
  at.setUTCFullYear(year, month, Math.min(day, lastDay));
  at.setUTCDate(at.getUTCDate() - days);
  return at;
}
