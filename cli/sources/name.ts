/** Returns the resource name for a source's id or name. */
export function sourceName(idOrName: string): string {
  return `sources/${sourceId(idOrName)}`;
}

/** Returns the id for a source's id or name. */
export function sourceId(idOrName: string): string {
  return idOrName.replace(/^sources\//, "");
}
