import { readFileSync } from "node:fs";

/**
 * Returns the Node.js flags for a process such as "server" or "workers", as the `weir` command passes them. The warning that all
 * processes disable is about kafkajs, which sets timers with negative delays.
 */
export function nodeFlags(name: string): string[] {
  const file = readFileSync(new URL("../../lib/runtime/node-flags.json", import.meta.url), "utf8");
  const { all = [], [name]: own = [] } = JSON.parse(file) as Record<string, readonly string[]>;
  return [...all, ...own];
}
