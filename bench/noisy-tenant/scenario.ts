/** What the noisy tenant's process is told. */
export interface TenantOptions {
  readonly baseUrl: string;
  readonly token: string;
  /** When its first event occurred, in milliseconds since 1970. */
  readonly since: number;
}

let filters = 0;

/** Matches the events with a subject, and scans the array of any other as often as a tenant's filter may. */
export function scanningFilter(subject: string): string {
  filters += 1;
  const scans = [1, 2, 3].map((each) => `data.v[*] = ${each * 1_000_000 + filters}`);
  return [`subject = "${subject}"`, ...scans].join(" OR ");
}
