import { type Result } from "#core/reason.ts";
import {
  type Cursor,
  decodePageToken,
  encodePageToken,
  type PageTokenQuery,
  pageTokenViolations,
} from "#core/search/page-token.ts";
import { reject } from "#core/violations.ts";
import { type CursorCipher } from "../../tenants/cursor-cipher.ts";
import { createRequestFields, type RequestFields } from "./fields.ts";

/** Converts between the page tokens of a list and the position of a page's last item. A released format must not change. */
export interface TokenFormat<Position> {
  encode(position: Position): string;
  decode(token: string): Result<Position>;
}

/** The page that a request asks for. */
export interface Page<Position> {
  /** The position of the previous page's last item. Undefined on the first page. */
  readonly after: Position | undefined;
  readonly size: number;
  /** How many rows to read. The row beyond `size` shows that there is a next page. */
  readonly limit: number;
  /** Turns up to `limit` rows into the page's items and the token of the next page, or "". */
  toPage<Row>(
    this: void,
    rows: readonly Row[],
    positionOf: (row: Row) => Position,
  ): { readonly items: Row[]; readonly nextPageToken: string };
}

const DEFAULT_SIZE = 50;
const MAX_SIZE = 200;

/**
 * Reads `page_size` and `page_token`. Call it after reading the request's other fields.
 *
 * @throws ConnectError listing the violations of these two fields, and those that `fields` already has.
 */
export function readPage<Position>(
  { pageSize, pageToken }: { readonly pageSize: number; readonly pageToken: string },
  tokens: TokenFormat<Position>,
  fields: RequestFields = createRequestFields(),
): Page<Position> {
  const size = readPageSize(pageSize, fields);
  const after = pageToken === "" ? undefined : fields.take(tokens.decode(pageToken));
  fields.throwIfInvalid();
  return {
    after,
    size,
    limit: size + 1,
    toPage: (rows, positionOf) => ({
      items: rows.slice(0, size),
      nextPageToken: rows.length > size ? tokens.encode(positionOf(rows[size - 1]!)) : "",
    }),
  };
}

/** Reads `page_size`. A size above `max` is lowered to it. */
export function readPageSize(size: number, fields: RequestFields, max: number = MAX_SIZE): number {
  if (size < 0) {
    const description = `Invalid page size ${size}. Use 1 to ${max}, or 0 for the default of ${DEFAULT_SIZE}.`;
    fields.add("page_size", "INVALID_PAGE_SIZE", description);
  }
  return Math.min(size || DEFAULT_SIZE, max);
}

/** Reads the `page_token` of a filtered scan. `query` is undefined if it was invalid, and only the token's form is then checked. */
export function readCursor(
  token: string,
  query: PageTokenQuery | undefined,
  fields: RequestFields,
): Cursor | undefined {
  if (token === "") return undefined;
  if (query !== undefined) return fields.take(decodePageToken(token, query));
  fields.addAll(pageTokenViolations(token));
  return undefined;
}

/** Tokens that are an id in base64. */
export function idTokens(isId: (text: string) => boolean): TokenFormat<string> {
  const encode = (id: string): string => Buffer.from(id).toString("base64url");
  return {
    encode,
    decode(token) {
      const id = Buffer.from(token, "base64url").toString();
      if (encode(id) === token && isId(id)) return { ok: true, value: id };
      const description = "Invalid page token. Pass the next_page_token of the previous page unchanged.";
      return reject("page_token", "INVALID_PAGE_TOKEN", description);
    },
  };
}

/** {@link idTokens} for ids that are serial numbers. */
export const SERIAL_TOKENS: TokenFormat<string> = idTokens((id) => /^[1-9]\d{0,17}$/.test(id));

/** The columns by which a list is ordered. A list sets those that it has, and the others decode as 0 or "". */
export interface RowPosition {
  readonly time?: bigint;
  readonly id?: bigint;
  readonly textId?: string;
}

/** Tokens that are valid only for the same list and filter. They have the format of a search's tokens. */
export function rowTokens(list: string, filter = ""): TokenFormat<RowPosition> {
  const query = { filter, order: list };
  return {
    encode: ({ time = 0n, id = 0n, textId = "" }) =>
      encodePageToken({ time, topic: textId, partition: 0, offset: id }, query),
    decode(token) {
      const cursor = decodePageToken(token, query);
      if (!cursor.ok) return cursor;
      const { time, offset: id, topic: textId = "" } = cursor.value;
      return { ok: true, value: { time, id, textId } };
    },
  };
}

/** Hides the positions in tokens from a tenant. */
export function encrypted<Position>(
  tokens: TokenFormat<Position>,
  cipher: CursorCipher,
): TokenFormat<Position> {
  return {
    encode: (position) => cipher.encrypt(tokens.encode(position)),
    decode: (token) => tokens.decode(cipher.decrypt(token)),
  };
}
