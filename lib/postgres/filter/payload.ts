// A row's payload as filters read it (lib/core/payload/read.ts). If that differs from the bytes that were sent, it is in
// `readable_data`, and `data_form` is in upper case.

const BYTES = "coalesce(readable_data, data)";

/** SQL: whether {@link PAYLOAD} is JSON that jsonb accepts. */
export const IS_JSON = "(data_form = 'j' or data_form = 'J')";
/** SQL: whether {@link PAYLOAD} is plain text. */
export const IS_TEXT = "(data_form = 't' or data_form = 'T')";
/** SQL: the payload as text. It can fail unless {@link IS_JSON} or {@link IS_TEXT} holds. */
export const PAYLOAD: string = `convert_from(${BYTES}, 'UTF8')`;
/** SQL: whether {@link PAYLOAD} matches a LIKE pattern of type bytea. It never fails. */
export const payloadLike = (pattern: string): string => `${BYTES} like ${pattern}`;
/** SQL: whether {@link PAYLOAD} contains a backslash. */
export const HAS_ESCAPE: string = `position('\\x5c'::bytea in ${BYTES}) > 0`;
/** SQL: whether {@link PAYLOAD} contains `\u`. */
export const HAS_UNICODE_ESCAPE: string = `position('\\x5c75'::bytea in ${BYTES}) > 0`;
