import { isDeepStrictEqual } from "node:util";

import { foldCase } from "#core/filter/fold-case.ts";
import { INCOMPLETE_TERM } from "#core/search/terms.ts";
import { createParameters } from "#postgres/db/encoding/parameters.ts";
import { type Database } from "#postgres/db/pool.ts";
import { matchText } from "#postgres/filter/text.ts";

/** Letters with several spellings, and text that means something in a regular expression. */
const AWKWARD = [
  ["i", "I", "İ", "ı", "i\u0307", "\u0307", "İİ", "\u0307i", "xi", "xİ", "ix", "İx", "\u0307x", "x\u0307"],
  [
    "k",
    "\u212a",
    "å",
    "\u212b",
    "s",
    "ſ",
    "ß",
    "ẞ",
    "ss",
    "ΟΔΟΣ",
    "οδος",
    "οδοσ",
    "ǅ",
    "Ǆ",
    "\ua7ce",
    "\ua7cf",
  ],
  [
    "a.c",
    "abc",
    "a*",
    "(?i)",
    "***=",
    "[a]",
    "\\d",
    "\\",
    "1",
    "^a",
    "a$",
    "a|b",
    "x{2}",
    "xx",
    "a\nb",
    "a b",
    "#",
  ],
].flat();

/** Searches for every letter that has case, and returns the searches in which SQL disagrees with `foldCase`. */
export async function findFoldingErrors(db: Database): Promise<unknown[]> {
  const searches = AWKWARD.map((needle) => ({ needle, texts: AWKWARD }));
  const cased: string[] = [];
  for (let codePoint = 1; codePoint <= 0x10ffff; codePoint++) {
    const character = String.fromCodePoint(codePoint);
    if (character.toLowerCase() !== character) cased.push(character);
  }
  for (let start = 0; start < cased.length; start += 50) {
    const needle = cased.slice(start, start + 50).join("");
    searches.push({ needle, texts: [needle, needle.toLowerCase(), foldCase(needle), needle.slice(2)] });
  }

  const errors: unknown[] = [];
  for (const { needle, texts } of searches) {
    const found = await search(db, needle, texts);
    const expected = texts.filter((text) => foldCase(text).includes(foldCase(needle)));
    if (!isDeepStrictEqual(found, expected)) errors.push({ needle, found, expected });
  }
  return errors;
}

/** The rows' terms are marked incomplete, so that their text alone decides. */
async function search(db: Database, needle: string, texts: readonly string[]): Promise<string[]> {
  const parameters = createParameters();
  const { rows } = await db.pool.query<{ subject: string }>(
    `select subject from unnest(${parameters.bind(texts, "text[]")}) with ordinality as texts (subject, place),
      (select '' as id, '' as source, '' as type, '{}'::jsonb as extensions, null::bytea as data,
        null::"char" as data_form, null::bytea as readable_data, array[${INCOMPLETE_TERM}] as terms) as event
    where ${matchText(needle, parameters)} order by place`,
    [...parameters.values],
  );
  return rows.map(({ subject }) => subject);
}
