// JavaScript engines and PostgreSQL may implement different Unicode versions. To get the Unicode 16 result everywhere,
// this pattern skips the letters that gained a lower-case form in Unicode 17. Final sigma is folded to σ because its
// mapping depends on properties of the neighbouring characters, which also change between versions.
const KNOWN = /[^\ua7ce\ua7d2\ua7d4\u{16ea0}-\u{16eb8}]+/gu;

/**
 * Folds text for case-insensitive comparison: Unicode 16 default lower case, with final sigma mapped to σ. The SQL
 * equivalent is `replace(lower(text collate "pg_unicode_fast"), 'ς', 'σ')`.
 */
export function foldCase(text: string): string {
  return text.replace(KNOWN, (part) => part.toLowerCase()).replaceAll("ς", "σ");
}
