// These are PostgreSQL's regular expressions, in which \m and \M are the start and the end of a word.

/** A word with a digit or an @, or with a prefix and mixed case: 17, 1,024.5, a UUID, ada@example.com or cus_NffrFeUfNV. */
const ID_OR_NUMBER = "[A-Za-z0-9_.,+@-]*(?:[0-9@]|_[A-Za-z]*[a-z][A-Z])[A-Za-z0-9_.,+@-]*";
const PATH_OR_URL = String.raw`[^\s"]*/[^\s"]*`;
/** The file in an error of Node.js or Python, whose name can have spaces and needs no folder. */
const QUOTED_FILE = "(?:open|stat|access|unlink|dir|directory:|denied:) '[^']*'";
/** The value at the end of PostgreSQL's "invalid input syntax for type integer". */
const QUOTED_INPUT = ': "[^"]*"';
const HOST = "://[A-Za-z.-]+";

// Codes look like ids, so they are recognized by both their range and the text around them.
const STATUS = String.raw`(?:30[0-9]|[45][0-2][0-9]|4[35]1|499)\M`;
/** As in "Could not send the mail: 503" or "Could not send the mail (503)". */
const FINAL_STATUS = `(?:[:>-] |[(])${STATUS}(?:[);]|$)`;
const SQLSTATE = "(?:0[8A]|2[1-8]|3[DF]|40|5[3-8]|XX)[0P][0-3][0-9]|235[01][0-9]|42[5-9P][0-9][0-9]";
const PUNCTUATION = "[ :=\"'([`-]+";
const WORDS_BEFORE_STATUS = "code status http error response responded returned answered failed got".split(
  " ",
);

/** SQL: what errors with the same cause share. That is the first status or code, the first URL's host, and the start of the constant text. */
export function normalizedError(column: string): string {
  const error = `${column} collate "C"`;
  const mask = (text: string, pattern: string): string =>
    `regexp_replace(${text}, $re$${pattern}$re$, '*', 'g')`;
  // An ORM's SQL varies with the number of its parameters. SDKs up to 0.9 put the cause after Drizzle's SQL.
  const start = `left(case when ${error} like '%Failed query: %'
    then split_part(${error}, 'Failed query: ', 1) || split_part(split_part(${error}, 'Failed query: ', 2), '; caused by ', 2)
    else split_part(${error}, '[SQL: ', 1) end, 600)`;
  // PostgreSQL runs several small patterns much faster than one large pattern. The conditions only save time.
  const find = (pattern: string, text = error): string => `substring(${text} from $re$${pattern}$re$)`;
  const lower = `lower(${error})`;
  const statuses = WORDS_BEFORE_STATUS.map(
    (word) =>
      `case when strpos(${lower}, '${word}') > 0 then ${find(`${word}(?: with)?${PUNCTUATION}${STATUS}`, lower)} end`,
  );
  const status = `case when ${error} ~ '(?:^|[^0-9])[345][0-9][0-9](?:[^0-9]|$)'
    then coalesce(${statuses.join()}, ${find(String.raw`\m${STATUS} [A-Z][a-z]`)}, ${find(FINAL_STATUS)}) end`;
  const candidate = find(String.raw`(?:\(|(?:[Cc]ode|STATE)${PUNCTUATION})[0-5PX][0-9A-Z]{4}\M`);
  const code = `coalesce(${status}, ${find(`(?:${SQLSTATE}|P[0-6][01][0-9][0-9])$`, candidate)})`;
  const withoutQuoted = `case when strpos(${error}, ' ''') > 0 then ${mask(start, QUOTED_FILE)}
    when strpos(${error}, 'invalid input') > 0 then ${mask(start, QUOTED_INPUT)} else ${start} end`;
  const withoutPaths = `case when strpos(${error}, '/') > 0
    then concat(${find(HOST, start)} || ' ', ${mask(withoutQuoted, PATH_OR_URL)}) else ${withoutQuoted} end`;
  // The text is cut again, because ids of different lengths move the first cut.
  return `concat(${code}, left(${mask(withoutPaths, ID_OR_NUMBER)}, 300))`;
}
