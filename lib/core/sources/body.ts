import { essenceOf } from "../cloudevents/media-type.ts";
import { type JsonMember, readJsonArray, readJsonString, readLeadingMembers } from "../encoding/json.ts";
import { decodeUtf8Lossy } from "../encoding/utf8.ts";
import { formToJson } from "../payload/form.ts";

/** Returns the string or number at a path such as "data.id" or "entry.0.id". A number keeps its digits, however many it has. */
export type ValueAt = (path: string) => string | undefined;

/** Limits the memory that a body of very many members takes. */
const MAX_MEMBERS = 1_000;
const IS_OBJECT = /^\s*\{/;

/**
 * Reads a JSON object, whatever its media type, a JSON array or a form. GitHub and Slack put JSON in a form's field `payload`, and
 * paths reach into that too. Of an object that is cut off or invalid, what precedes the fault is read. Never throws.
 */
export function readBody(body: Uint8Array, contentType = "", readsArrays = true): ValueAt {
  const readJson = (json: string): ValueAt =>
    readsArrays ? withBrackets(readObject(json, true)) : readObject(json, false);
  const text = decodeUtf8Lossy(body);
  if (IS_OBJECT.test(text) || essenceOf(contentType) !== "application/x-www-form-urlencoded")
    return readJson(text);
  const inForm = readObject(formToJson(text, undefined), readsArrays);
  const inPayload = readJson(inForm("payload") ?? "");
  return (path) => inPayload(path) ?? inForm(path);
}

/** Also reads an index as filters and templates write it, as in "entry[0].id". */
function withBrackets(valueAt: ValueAt): ValueAt {
  return (path) => {
    const dotted = path.replaceAll(/\[(\d+)\]/g, ".$1").replace(/^\./, "");
    return valueAt(path) ?? (dotted === path ? undefined : valueAt(dotted));
  };
}

function readObject(text: string, readsArrays: boolean): ValueAt {
  let members: readonly JsonMember[] | undefined;
  return (path) => {
    members ??= readsArrays || IS_OBJECT.test(text) ? membersOf(text) : [];
    const dot = path.indexOf(".");
    const name = dot < 0 ? path : path.slice(0, dot);
    const member = members.findLast((each) => each.name === name);
    if (member === undefined) return undefined;
    const { kind, start, end } = member;
    if (dot >= 0) return readObject(text.slice(start, end), readsArrays)(path.slice(dot + 1));
    if (kind === "string") return readJsonString(text, start, end);
    return kind === "number" ? text.slice(start, end) : undefined;
  };
}

/** An array's elements are named by their indexes. */
function membersOf(text: string): readonly JsonMember[] {
  if (IS_OBJECT.test(text)) return readLeadingMembers(text, MAX_MEMBERS);
  const elements = readJsonArray(text, MAX_MEMBERS);
  return elements.ok ? elements.value.map((element, at) => ({ ...element, name: String(at) })) : [];
}
