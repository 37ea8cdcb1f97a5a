// These are PostgreSQL's regular expressions, in which \m and \M are the start and the end of a word.

/** A word with a digit or an @, or with a prefix and mixed case: 17, 1,024.5, a UUID, ada@example.com or cus_NffrFeUfNV. */
const ID_OR_NUMBER = "[A-Za-z0-9_.,+@-]*(?:[0-9@]|_[A-Za-z]*[a-z][A-Z])[A-Za-z0-9_.,+@-]*";
/** A path, a URL, or the file in an error of Node.js or Python, whose name can have spaces and needs no folder. */
const PATH = String.raw`[^\s"]*/[^\s"]*|(?:open|stat|access|unlink|dir|directory:|denied:) '[^']*'`;
const HOST = "://[A-Za-z.-]+";

// Codes look like ids, so they are recognized by both their range and the text around them.
const STATUS = String.raw`\m(?:(?:30|4[0-2]|5[0-2])\d|431|451|499)\M`;
const SQLSTATE = String.raw`(?:(?:0[8A]|2[1-8]|3[DF]|40|5[3-8]|XX)[0P][0-3]\d|235[01]\d|42[5-9P]\d\d)`;
const CODE = [
  String.raw`(?:[Ss]tatus|[Cc]ode|HTTP|[Ee]rror|[Rr]esponse|responded|returned|answered|failed|got)(?: with)?\W{1,4}${STATUS}`,
  `${STATUS} [A-Z][a-z]`,
  String.raw`(?:\(|(?:[Cc]ode|SQLSTATE)\W{1,3})(?:${SQLSTATE}|P[0-6][01]\d\d)\M`,
].join("|");
const MAY_HAVE_CODE = String.raw`\m(?:[345]|[0-9A-Z]{3})[0-9][0-9]\M`;

/** SQL: what errors with the same cause share. That is the first status or code, the first URL's host, and the start of the constant text. */
export function normalizedError(column: string): string {
  const error = `${column} collate "C"`;
  const mask = (text: string, pattern: string): string =>
    `regexp_replace(${text}, $re$${pattern}$re$, '*', 'g')`;
  // An ORM's SQL varies with the number of its parameters. SDKs up to 0.9 put the cause after Drizzle's SQL.
  const start = `left(case when ${error} like '%Failed query: %'
    then split_part(${error}, 'Failed query: ', 1) || split_part(split_part(${error}, 'Failed query: ', 2), '; caused by ', 2)
    else split_part(${error}, '[SQL: ', 1) end, 600)`;
  // The conditions only save time, because PostgreSQL is slow to start a large pattern.
  const code = `case when ${error} ~ $re$${MAY_HAVE_CODE}$re$ then substring(${error} from $re$${CODE}$re$) end`;
  const withoutPaths = `case when ${error} like '%/%' or ${error} like '%''%'
    then concat(substring(${start} from '${HOST}') || ' ', ${mask(start, PATH)}) else ${start} end`;
  // The text is cut again, because ids of different lengths move the first cut.
  return `concat(${code}, left(${mask(withoutPaths, ID_OR_NUMBER)}, 300))`;
}
