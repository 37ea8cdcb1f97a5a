/**
 * The oldest safe release of each line that Weir runs on: the last one that fixed a vulnerability, by that project's release
 * notes. A line that is missing between two others gets no fixes any more.
 */
export const OLDEST_SAFE: Readonly<Record<"Node.js" | "PostgreSQL", readonly string[]>> = {
  "Node.js": ["26.15.0"],
  PostgreSQL: ["16.16", "17.12", "18.7", "19.0"],
};

/**
 * Orders versions such as "26.15.1" and "18.7" by their numbers. A suffix such as "-beta.19" is ignored.
 *
 * @returns a negative number if `a` is older, and 0 if they are the same
 */
export function compareVersions(a: string, b: string): number {
  return a.split("-")[0]!.localeCompare(b.split("-")[0]!, "en", { numeric: true });
}

/**
 * Returns the nearest safe release if this one has known vulnerabilities, and otherwise undefined. A release of a line that is
 * newer than the table counts as safe.
 */
export function requiredUpgrade(product: keyof typeof OLDEST_SAFE, version: string): string | undefined {
  const safe = OLDEST_SAFE[product].find((each) => parseInt(each) >= parseInt(version));
  return safe !== undefined && compareVersions(version, safe) < 0 ? safe : undefined;
}
