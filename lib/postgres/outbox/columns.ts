/** The columns that weir.outbox, weir.poisoned and weir.published share, apart from `seq`, `failures` and `last_error`. */
export const EVENT_COLUMNS =
  "key_hash, recorded_at, occurred_at, id_hash, size, bucket, id, source, type, subject, datacontenttype, extensions, data";

/** An entry's time in RFC 3339, without trailing groups of zeros. A time outside its range stays as it is and is rejected. */
export const TIME_TEXT = `case when occurred_at >= '0001-01-01Z' and occurred_at < '10000-01-01Z'
  then replace(replace(to_char(occurred_at at time zone 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"'), '000Z', 'Z'), '.000Z', 'Z')
  else occurred_at::text end`;

/** The size above which an entry's event is not read. It is well above any limit that WEIR_MAX_EVENT_SIZE allows. */
export const MAX_READ_BYTES: number = 4 * 1024 * 1024;

/** Converts UTF-8 bytes to text. A database with another encoding gets escapes, since it may lack some characters. */
export function textFromUtf8(bytes: string): string {
  return `case when getdatabaseencoding() = 'UTF8' then convert_from(${bytes}, 'UTF8') else encode(${bytes}, 'escape') end`;
}
