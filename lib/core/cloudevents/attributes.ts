import { type CloudEvent, type EventData, type Timestamp } from "../event.ts";
import { type ViolationCollector, quote, reject } from "../violations.ts";
import { isMediaType } from "./media-type.ts";
import { type Result } from "../reason.ts";
import { readTimestamp } from "../encoding/timestamp.ts";
import { isUri, isUriReference } from "../encoding/uri.ts";

/**
 * A decoded attribute. null means explicitly absent. undefined means unreadable, and the decoder has already reported
 * that.
 */
export type AttributeRead = readonly [name: string, value: string | null | undefined];

/**
 * Decoders reject an event with more attributes than this, counting null ones. It is far above any admission limit, but
 * keeps a malicious input from expanding a hundredfold in memory.
 */
export const MAX_ATTRIBUTES = 1_000;

/** Returns the failed result for an event with more than {@link MAX_ATTRIBUTES} attributes. */
export function tooManyAttributes(): Result<never> {
  const description = `The event has more than ${MAX_ATTRIBUTES} attributes.`;
  return reject("", "TOO_LARGE", description, { limit: String(MAX_ATTRIBUTES), unit: "attributes" });
}

/** What a decoder has read of an event. */
export interface PartsRead {
  /** All context attributes, including `specversion`, as CloudEvents canonical strings. A repeated name is rejected. */
  readonly attributes: Iterable<AttributeRead>;
  readonly data: EventData | undefined;
  /** The decoder has verified that all values are printable ASCII, so the character check can be skipped. */
  readonly arePrintable?: boolean;
}

/**
 * An event, or its violations plus a draft of what could be read (with "" for unreadable required attributes). The
 * draft exists only so that admission checks can report their violations too. It is never a valid event.
 */
export type Decoded = Result<CloudEvent> & {
  readonly draft?: CloudEvent;
  /** Whether a Protobuf message has a derived key, and its time as text. No SDK sends a time that it has filled in as text. */
  readonly hasCopiedKey?: boolean;
};

/**
 * Builds an event, or returns every violation with the attribute name as its field. All decoders share this
 * implementation of the CloudEvents 1.0 rules for names, values and required attributes. Limits and the time window are
 * checked in admission.ts. `violations` may already hold those that the decoder has found.
 */
export function decodedFrom(parts: PartsRead, violations: ViolationCollector): Decoded {
  const event = eventFrom(parts, violations);
  const result = violations.result(() => event);
  return result.ok ? result : { ...result, draft: event };
}

/** Lists an event's attributes as strings: `specversion`, the other core attributes, then the extensions. */
export function attributesOf(event: CloudEvent): [name: string, value: string][] {
  const attributes: [string, string][] = [
    ["specversion", "1.0"],
    ["id", event.id],
    ["source", event.source],
    ["type", event.type],
  ];
  if (event.subject !== undefined) attributes.push(["subject", event.subject]);
  if (event.time !== undefined) attributes.push(["time", event.time.text]);
  if (event.datacontenttype !== undefined) attributes.push(["datacontenttype", event.datacontenttype]);
  if (event.dataschema !== undefined) attributes.push(["dataschema", event.dataschema]);
  for (const extension of event.extensions) attributes.push(extension);
  return attributes;
}

/** Whether CloudEvents 1.0 itself defines the attribute; every other one is an extension. */
export function isCoreAttribute(name: string): boolean {
  return coreIndexOf(name) >= 0;
}

interface Rule {
  readonly name: string;
  readonly isRequired: boolean;
  /** Checks a non-empty value. Returns a phrase that follows the attribute name in the message. */
  readonly check?: (value: string) => string | undefined;
}

const CORE: readonly Rule[] = [
  {
    name: "specversion",
    isRequired: true,
    check: (value) => (value === "1.0" ? undefined : 'must be "1.0"'),
  },
  { name: "id", isRequired: true },
  {
    name: "source",
    isRequired: true,
    check: (value) => (isUriReference(value) ? undefined : "must be a URI-reference (RFC 3986 § 4.1)"),
  },
  { name: "type", isRequired: true },
  { name: "subject", isRequired: false },
  { name: "time", isRequired: false },
  {
    name: "datacontenttype",
    isRequired: false,
    check: (value) =>
      isMediaType(value) ? undefined : 'must be a media type (RFC 2046), such as "application/json"',
  },
  {
    name: "dataschema",
    isRequired: false,
    check: (value) => (isUri(value) ? undefined : "must be a URI with a scheme (RFC 3986 § 3)"),
  },
];
/** A core attribute's index in CORE, or -1 for an extension. */
function coreIndexOf(name: string): number {
  switch (name) {
    case "specversion":
      return 0;
    case "id":
      return 1;
    case "source":
      return 2;
    case "type":
      return 3;
    case "subject":
      return 4;
    case "time":
      return 5;
    case "datacontenttype":
      return 6;
    case "dataschema":
      return 7;
    default:
      return -1;
  }
}

// Hot path for every event: makes one pass and tracks core attributes by index.
function eventFrom(
  { attributes, data, arePrintable = false }: PartsRead,
  violations: ViolationCollector,
): CloudEvent {
  const values: (string | null | undefined)[] = [null, null, null, null, null, null, null, null];
  const extensions: AttributeRead[] = [];
  let named = 0;
  let inOrder = true;
  let last = "";
  for (const attribute of attributes) {
    const [name, value] = attribute;
    const index = coreIndexOf(name);
    if (index < 0) {
      extensions.push(attribute);
      inOrder &&= name > last;
      last = name;
    } else if ((named & (1 << index)) !== 0) {
      addRepeated(name, violations);
    } else {
      named |= 1 << index;
      values[index] = value;
    }
  }
  // The list of violations is capped, so check the core attributes first.
  CORE.forEach((rule, index) => checkCore(rule, values[index], arePrintable, violations));
  const [, id, source, type, subject, time, datacontenttype, dataschema] = values;
  return {
    id: id ?? "",
    source: source ?? "",
    type: type ?? "",
    subject: subject ?? undefined,
    time: time ? timeFrom(time, violations) : undefined,
    datacontenttype: datacontenttype ?? undefined,
    dataschema: dataschema ?? undefined,
    extensions: extensionsFrom(extensions, { inOrder, arePrintable }, violations),
    data,
  };
}

function checkCore(
  { name, isRequired, check }: Rule,
  value: string | null | undefined,
  isPrintable: boolean,
  violations: ViolationCollector,
): void {
  if (value === undefined) return;
  let problem: string | undefined;
  if (value === null) problem = isRequired ? "is required" : undefined;
  else if (value === "") problem = `may not be empty${isRequired ? "" : "; leave it out instead"}`;
  else problem = (isPrintable ? undefined : textProblem(value)) ?? check?.(value);
  if (problem !== undefined) violations.add(name, "INVALID_ATTRIBUTES", `${name} ${problem}.`);
}

function timeFrom(text: string, violations: ViolationCollector): Timestamp | undefined {
  const time = readTimestamp(text);
  if (typeof time !== "string") return time;
  if (textProblem(text) === undefined) violations.add("time", "INVALID_ATTRIBUTES", `time ${time}.`);
  return undefined;
}

function checkExtension(name: string, value: string | undefined, violations: ViolationCollector): void {
  let description = nameProblem(name);
  if (description === undefined && value !== undefined) {
    const problem = textProblem(value);
    if (problem !== undefined) description = `${labelOf(name)} ${problem}`;
  }
  if (description !== undefined) violations.add(name, "INVALID_ATTRIBUTES", `${description}.`);
}

function extensionsFrom(
  read: AttributeRead[],
  { inOrder, arePrintable }: { readonly inOrder: boolean; readonly arePrintable: boolean },
  violations: ViolationCollector,
): ReadonlyMap<string, string> {
  for (const [name, value] of read) {
    if (value !== null) checkExtension(name, arePrintable ? undefined : value, violations);
  }
  if (!inOrder) read.sort(([a], [b]) => (a < b ? -1 : a > b ? 1 : 0));
  const extensions = new Map<string, string>();
  let last: string | undefined;
  for (const [name, value] of read) {
    if (name === last) addRepeated(name, violations);
    else if (typeof value === "string") extensions.set(name, value);
    last = name;
  }
  return extensions;
}

function addRepeated(name: string, violations: ViolationCollector): void {
  violations.add(name, "INVALID_ATTRIBUTES", `${labelOf(name)} is given more than once; give it once.`);
}

// An extension name comes from the sender and can be any length.
function labelOf(name: string): string {
  return isCoreAttribute(name) ? name : `the attribute ${quote(name)}`;
}

function nameProblem(name: string): string | undefined {
  if (name === "") return "an attribute name may not be empty";
  if (name === "data") return 'the attribute name "data" is reserved';
  for (let at = 0; at < name.length; at += 1) {
    const code = name.charCodeAt(at);
    if (!((code >= 0x61 && code <= 0x7a) || (code >= 0x30 && code <= 0x39))) {
      return `the attribute name ${quote(name)} may only contain lower-case letters a–z and digits`;
    }
  }
  return undefined;
}

// The characters that CloudEvents forbids in a string (type system, "String"): controls, lone surrogates, noncharacters.
const FORBIDDEN = /[\p{Cc}\p{Cs}\p{Noncharacter_Code_Point}]/u;

/** Whether a text has only characters that an attribute's value may have. */
export function isAttributeText(value: string): boolean {
  return !FORBIDDEN.test(value);
}

function textProblem(value: string): string | undefined {
  if (isAttributeText(value)) return undefined;
  return "may not contain control characters, lone surrogates or Unicode noncharacters";
}
