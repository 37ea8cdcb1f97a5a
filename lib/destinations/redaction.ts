import { type Attempt } from "#core/deliveries/delivery.ts";

import { type HttpResult } from "./http-client.ts";

/** Shorter text is as likely to be an ordinary word. */
const MIN_LENGTH = 8;
/** A longer secret is looked for in pieces of this length, which limits the work at each position of a text. */
const PIECE_LENGTH = 16;
/** As much as an attempt keeps. */
const MAX_LOCATION_LENGTH = 4_096;
const PERCENT_ESCAPE = /%[\da-f]{2}/gi;
/** What escaping for a URL, HTML or JSON leaves alone. */
const UNESCAPED = new RegExp(String.raw`[\w-]{${MIN_LENGTH},}`, "g");

interface Pieces {
  readonly all: ReadonlySet<string>;
  /** By the hash of a piece's first MIN_LENGTH characters, a bit for each length that such pieces have. */
  readonly lengths: ReadonlyMap<number, number>;
}

/**
 * Returns a function that hides credentials in a response's body and Location, because error pages and redirects often
 * repeat the request. It also hides their longer parts, so that it finds a credential that was escaped or taken apart.
 * Of a text that was cut, it shows nothing that it would hide in the whole. The time it takes is linear in the length of
 * the text, however many credentials there are.
 */
export function createRedactor(credentials: readonly string[]): (result: HttpResult) => HttpResult {
  const secrets = credentials.filter(({ length }) => length >= MIN_LENGTH);
  let pieces: Pieces | undefined;
  // Most responses have no text, so most redactors never need their pieces.
  const hide = (text: string, isCut: boolean): string =>
    text === "" || secrets.length === 0 ? text : hideIn(text, isCut, (pieces ??= piecesOf(secrets)));
  return (result) => {
    const { preview, isCut = false, headers } = result;
    if (preview === undefined) return result;
    const given = headers?.location;
    const isLocationCut = result.isLocationCut ?? (given?.length ?? 0) > MAX_LOCATION_LENGTH;
    const location = given && hide(given.slice(0, MAX_LOCATION_LENGTH), isLocationCut);
    const hidden = { preview: hide(preview, isCut), headers: { ...headers, location } };
    return { ...result, ...hidden, ...(isLocationCut && { isLocationCut }) };
  };
}

/** The parts of a URL that its origin does not show. Any of them may be a credential. */
export function pathAndQuery(url: string): string[] {
  const { pathname, search } = new URL(url);
  return [pathname.slice(1).replace(/\/$/, ""), search.slice(1)];
}

/** Hides a URL's path and query in the responses of recorded attempts, as {@link createRedactor} does before they are recorded. */
export function hideUrlIn(attempts: readonly Attempt[], url: string): Attempt[] {
  let pieces: Pieces | undefined;
  const findPieces = (): Pieces => piecesOf(pathAndQuery(url).filter(({ length }) => length >= MIN_LENGTH));
  const hide = (text: string | undefined): string | undefined =>
    text && hideIn(text, false, (pieces ??= findPieces()));
  return attempts.map((attempt) => ({
    ...attempt,
    responsePreview: hide(attempt.responsePreview),
    location: hide(attempt.location),
  }));
}

function piecesOf(credentials: readonly string[]): Pieces {
  const all = new Set<string>();
  for (const whole of credentials)
    for (const secret of [whole, ...(whole.replace(PERCENT_ESCAPE, " ").match(UNESCAPED) ?? [])]) {
      for (let at = 0; at + PIECE_LENGTH < secret.length; at += PIECE_LENGTH)
        all.add(secret.slice(at, at + PIECE_LENGTH));
      all.add(secret.slice(-PIECE_LENGTH));
    }
  const lengths = new Map<number, number>();
  for (const piece of all) {
    let hash = 0;
    for (let at = 0; at < MIN_LENGTH; at += 1) hash = roll(hash, piece.charCodeAt(at));
    lengths.set(hash, (lengths.get(hash) ?? 0) | (1 << piece.length));
  }
  return { all, lengths };
}

/** A rolling hash of the last eight characters: older ones have been shifted out. */
function roll(hash: number, code: number): number {
  return (hash << 4) ^ code;
}

function hideIn(text: string, isCut: boolean, { all, lengths }: Pieces): string {
  // A piece that the cut goes through cannot be found, so the characters where one could start are left out.
  const end = isCut ? Math.max(0, text.length - PIECE_LENGTH + 1) : text.length;
  let shown = "";
  let hiddenTo = 0;
  for (let at = 1 - MIN_LENGTH, hash = 0; at < end && at + MIN_LENGTH <= text.length; at += 1) {
    hash = roll(hash, text.charCodeAt(at + MIN_LENGTH - 1));
    const candidates = at < 0 ? undefined : lengths.get(hash);
    if (candidates === undefined) continue;
    for (let length = Math.min(PIECE_LENGTH, text.length - at); length >= MIN_LENGTH; length -= 1) {
      if ((candidates & (1 << length)) === 0 || !all.has(text.slice(at, at + length))) continue;
      if (at > hiddenTo || shown === "") shown += `${text.slice(hiddenTo, at)}…`;
      hiddenTo = Math.max(hiddenTo, at + length);
      break;
    }
  }
  return (shown + text.slice(hiddenTo, end)).toWellFormed();
}
