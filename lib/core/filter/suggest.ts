/** Finds the name closest to a mistyped one, ignoring case and separators and allowing up to two edits. */
export function nearest(typed: string, names: readonly string[]): string | undefined {
  if (typed.length > MAX_LENGTH) return undefined;
  const plain = simplified(typed);
  let best: string | undefined;
  let fewest = Math.min(3, Math.ceil(plain.length / 2));
  for (const name of names) {
    const known = simplified(name);
    if (Math.abs(known.length - plain.length) >= fewest) continue;
    const edits = editDistance(plain, known);
    if (edits < fewest) [best, fewest] = [name, edits];
  }
  return best;
}

/** Longer than any known name plus the allowed edits. */
const MAX_LENGTH = 24;

/** A name in lower case and without separators, so that taxCents and tax_cents are the same. */
export function simplified(name: string): string {
  return name.toLowerCase().replaceAll(/[_-]/g, "");
}

/** The number of insertions, deletions, substitutions and adjacent swaps that turn one string into the other. */
export function editDistance(a: string, b: string): number {
  let [beforeLast, last] = [[] as number[], Array.from({ length: b.length + 1 }, (_, at) => at)];
  for (let i = 1; i <= a.length; i += 1) {
    const row = [i];
    for (let j = 1; j <= b.length; j += 1) {
      const replaced = (last[j - 1] ?? 0) + (a[i - 1] === b[j - 1] ? 0 : 1);
      let edits = Math.min((last[j] ?? 0) + 1, (row[j - 1] ?? 0) + 1, replaced);
      if (i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1])
        edits = Math.min(edits, (beforeLast[j - 2] ?? 0) + 1);
      row.push(edits);
    }
    [beforeLast, last] = [last, row];
  }
  return last[b.length] ?? 0;
}
