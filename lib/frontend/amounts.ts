// How the CLI and the console both write amounts.

export { formatBytes } from "#core/byte-size.ts";

/** Formats a count with its noun, such as "1 event" or "1,234 events". */
export function plural(count: number | bigint, one: string, many = `${one}s`): string {
  return `${count.toLocaleString("en")} ${Number(count) === 1 ? one : many}`;
}
