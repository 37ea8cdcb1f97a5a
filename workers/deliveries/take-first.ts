/** Removes and returns the oldest members of a set. */
export function takeFirst<T>(set: Set<T>, count: number): T[] {
  const taken: T[] = [];
  for (const each of set) {
    if (taken.length === count) break;
    taken.push(each);
    set.delete(each);
  }
  return taken;
}
