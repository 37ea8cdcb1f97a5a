import { essenceOf } from "../cloudevents/media-type.ts";
import { type JsonMember, readJsonString, readLeadingMembers } from "../encoding/json.ts";
import { decodeUtf8Lossy } from "../encoding/utf8.ts";
import { formToJson } from "../payload/form.ts";

/** Returns the string or number at a path such as "data.id". A number keeps its digits, however many it has. */
export type ValueAt = (path: string) => string | undefined;

/** Limits the memory that a body of very many members takes. */
const MAX_MEMBERS = 1_000;
const IS_OBJECT = /^\s*\{/;

/**
 * Reads a JSON object, whatever its media type, or a form. GitHub and Slack put JSON in a form's field `payload`, and
 * paths reach into that too. Of a body that is cut off or invalid, what precedes the fault is read. Never throws.
 */
export function readBody(body: Uint8Array, contentType = ""): ValueAt {
  const text = decodeUtf8Lossy(body);
  if (IS_OBJECT.test(text) || essenceOf(contentType) !== "application/x-www-form-urlencoded")
    return readObject(text);
  const inForm = readObject(formToJson(text, undefined));
  const inPayload = readObject(inForm("payload") ?? "");
  return (path) => inPayload(path) ?? inForm(path);
}

function readObject(text: string): ValueAt {
  let members: readonly JsonMember[] | undefined;
  return (path) => {
    members ??= IS_OBJECT.test(text) ? readLeadingMembers(text, MAX_MEMBERS) : [];
    const dot = path.indexOf(".");
    const name = dot < 0 ? path : path.slice(0, dot);
    const member = members.findLast((each) => each.name === name);
    if (member === undefined) return undefined;
    const { kind, start, end } = member;
    if (dot >= 0) return readObject(text.slice(start, end))(path.slice(dot + 1));
    if (kind === "string") return readJsonString(text, start, end);
    return kind === "number" ? text.slice(start, end) : undefined;
  };
}
