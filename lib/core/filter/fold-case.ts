// Stored terms must not depend on the JavaScript engine's Unicode version. To get the Unicode 16 result everywhere, this
// pattern skips the letters that gained a lower-case form in Unicode 17. Final sigma is folded to σ because its mapping
// depends on properties of the neighbouring characters, which also change between versions.
const KNOWN = /[^\ua7ce\ua7d2\ua7d4\u{16ea0}-\u{16eb8}]+/gu;

/** Folds text for case-insensitive comparison: Unicode 16 default lower case, with final sigma mapped to σ. */
export function foldCase(text: string): string {
  return text.replace(KNOWN, (part) => part.toLowerCase()).replaceAll("ς", "σ");
}

/** Unicode has no letters with case beyond its first two planes. */
const END_OF_CASED = 0x20000;
const BLOCK_SIZE = 0x1000;

let unfolded: ReadonlyMap<string, string> | undefined;

/** The other characters that {@link foldCase} turns into this one, such as "Σς" for "σ". Empty if there are none. */
export function charactersFoldingTo(character: string): string {
  unfolded ??= invertFolding();
  return unfolded.get(character) ?? "";
}

function invertFolding(): ReadonlyMap<string, string> {
  const inverse = new Map<string, string>();
  for (let start = 0; start < END_OF_CASED; start += BLOCK_SIZE) {
    const block = String.fromCodePoint(...Array.from({ length: BLOCK_SIZE }, (_, index) => start + index));
    for (const character of block.match(/\p{Changes_When_Casemapped}/gu) ?? []) {
      const folded = foldCase(character);
      if (folded !== character) inverse.set(folded, (inverse.get(folded) ?? "") + character);
    }
  }
  return inverse;
}
