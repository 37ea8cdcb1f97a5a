/** Prints a title with its indented items, or nothing if there are none. */
export function printList(title: string, items: readonly string[]): void {
  if (items.length > 0) process.stdout.write(`${title}:\n${items.map((item) => `  ${item}\n`).join("")}`);
}
