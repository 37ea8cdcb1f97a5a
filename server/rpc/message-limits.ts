import { isUtf8 } from "node:buffer";
import { type DescField, type DescMessage, ScalarType } from "@bufbuild/protobuf";
import { base64Decode, BinaryReader, WireType } from "@bufbuild/protobuf/wire";
import { Code } from "@connectrpc/connect";
import { quote } from "#core/violations.ts";
import { type Reserve } from "../http/body-budget.ts";
import { toConnectError } from "./errors.ts";
import { type Coding, inflate, isCoding } from "../http/inflate.ts";
import { findDuplicateKey } from "./duplicate-keys.ts";

/**
 * The most parts that a message may have: fields and elements in protobuf, values in JSON. A full batch has far fewer.
 * A part can take two bytes on the wire and a kilobyte once parsed, so the size limit alone does not limit memory.
 */
export const MAX_PARTS = 150_000;

/** A smaller message cannot have too many parts, because a part takes at least two bytes. */
const smallFor = (maxParts: number): number => maxParts * 2;

interface WireFormat {
  /** Whether each message is prefixed with a flags byte and a four-byte length (gRPC, gRPC-Web, Connect streams). */
  readonly framed: boolean;
  readonly json: boolean;
  readonly coding: Coding | undefined;
}

/**
 * Passes a request body through after checking each message: it must have at most `maxParts` parts and, in JSON, be
 * UTF-8 without duplicate keys. Unparsable and oversized messages pass, for connect-node to reject. Data that cannot be
 * decompressed does not, because connect-node might get an unchecked message out of it.
 *
 * @param reserve accounts for a compressed message and its decompressed copy, until the next message or the end of the
 * call.
 * @throws ConnectError TOO_LARGE for too many parts; INVALID_REQUEST for invalid JSON; the errors of `inflate` and
 * `reserve`.
 */
export function checkMessages(
  body: AsyncIterable<Uint8Array>,
  header: Headers,
  input: DescMessage,
  readLimitBytes: number,
  reserve: Reserve,
  maxParts: number = MAX_PARTS,
): AsyncIterable<Uint8Array> {
  const wireFormat = wireFormatOf(header);
  if (wireFormat === undefined) return body;
  const { framed, json, coding } = wireFormat;
  const small = smallFor(maxParts);
  // The common case. HTTP enforces the declared length.
  if (!framed && !json && coding === undefined && Number(header.get("content-length") ?? small) < small)
    return body;
  const check = async (bytes: Uint8Array, isCompressed: boolean): Promise<void> => {
    if (isCompressed && coding === undefined) throw encodingMissing();
    const message =
      isCompressed && coding !== undefined ? await inflate(coding, bytes, readLimitBytes, reserve) : bytes;
    checkMessage(message, json, input, maxParts);
  };
  return framed
    ? checkFrames(body, check, json ? 0 : small, readLimitBytes, reserve)
    : checkWholeBody(body, (bytes) => check(bytes, coding !== undefined), readLimitBytes);
}

/**
 * Applies the checks of {@link checkMessages} to the message in the query of a Connect GET request.
 *
 * @throws ConnectError as checkMessages does.
 */
export async function checkQuery(
  url: string,
  input: DescMessage,
  readLimitBytes: number,
  reserve: Reserve,
  maxParts: number = MAX_PARTS,
): Promise<void> {
  const { search, searchParams: query } = new URL(url);
  try {
    // Throws on invalid UTF-8, which URLSearchParams would replace with U+FFFD.
    decodeURIComponent(search);
  } catch {
    throw notUtf8("The URL query");
  }
  if (new Set(query.getAll("message")).size > 1) throw severalMessages();
  const text = query.get("message") ?? "";
  const coding = query.get("compression");
  let bytes: Uint8Array;
  try {
    bytes = query.get("base64") === "1" ? base64Decode(text) : Buffer.from(text);
  } catch {
    return;
  }
  const message = isCoding(coding) ? await inflate(coding, bytes, readLimitBytes, reserve) : bytes;
  checkMessage(message, query.get("encoding") === "json", input, maxParts);
}

/** Applies the checks of {@link checkMessages} to one complete message. Throws a ConnectError if one fails. */
export function checkMessage(
  message: Uint8Array,
  isJson: boolean,
  input: DescMessage,
  maxParts: number = MAX_PARTS,
): void {
  if (!isJson) {
    if (hasTooManyParts(message, input, maxParts)) throw tooManyParts(maxParts);
    return;
  }
  // Replacing invalid UTF-8 with U+FFFD could make two different ids equal, and the second event would be dropped as a
  // duplicate.
  if (!isUtf8(message)) throw notUtf8("The message");
  if (message.length >= smallFor(maxParts) && jsonParts(message) > maxParts) throw tooManyParts(maxParts);
  const name = findDuplicateKey(message);
  if (name !== undefined) throw duplicateKey(name);
}

async function* checkWholeBody(
  body: AsyncIterable<Uint8Array>,
  check: (bytes: Uint8Array) => Promise<void>,
  readLimitBytes: number,
): AsyncGenerator<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let size = 0;
  for await (const chunk of body) {
    chunks.push(chunk);
    size += chunk.length;
    if (size > readLimitBytes) yield* chunks.splice(0);
  }
  if (size <= readLimitBytes) await check(Buffer.concat(chunks));
  yield* chunks;
}

/** Whether the request's messages are length-prefixed. */
export function isFramed(header: Headers): boolean {
  return wireFormatOf(header)?.framed === true;
}

function wireFormatOf(header: Headers): WireFormat | undefined {
  const [, kind, stream, format] =
    /^application\/(?:(grpc-web|grpc)|(connect)\+)?\+?(proto|json)?(?:$|[ ;])/i.exec(
      header.get("content-type") ?? "",
    ) ?? [];
  if (kind === undefined && format === undefined) return undefined;
  const name =
    kind !== undefined
      ? "grpc-encoding"
      : stream !== undefined
        ? "connect-content-encoding"
        : "content-encoding";
  const coding = header.get(name);
  return {
    framed: kind !== undefined || stream !== undefined,
    json: format?.toLowerCase() === "json",
    coding: isCoding(coding) ? coding : undefined,
  };
}

const HEAD_BYTES = 5;

async function* checkFrames(
  body: AsyncIterable<Uint8Array>,
  check: (bytes: Uint8Array, isCompressed: boolean) => Promise<void>,
  /** Smaller messages are not checked. */
  minBytes: number,
  readLimitBytes: number,
  reserve: Reserve,
): AsyncGenerator<Uint8Array> {
  let buffered: Uint8Array[] = [];
  let size = 0;
  /** The bytes needed before the next check. */
  let needed = HEAD_BYTES;
  /** The remaining bytes of a frame that passes unchecked. */
  let passing = 0;
  for await (const chunk of body) {
    buffered.push(chunk);
    size += chunk.length;
    if (passing === 0 && size < needed) continue;
    let rest = Buffer.concat(buffered);
    needed = HEAD_BYTES;
    while (rest.length > 0) {
      if (passing > 0) {
        const part = rest.subarray(0, passing);
        yield part;
        passing -= part.length;
        rest = rest.subarray(part.length);
        continue;
      }
      if (rest.length < HEAD_BYTES) break;
      const isCompressed = (rest[0]! & 1) === 1;
      const end = HEAD_BYTES + rest.readUInt32BE(1);
      if (end > readLimitBytes + HEAD_BYTES || (!isCompressed && end < minBytes)) {
        passing = end;
      } else if (rest.length < end) {
        needed = end;
        break;
      } else {
        await check(rest.subarray(HEAD_BYTES, end), isCompressed);
        yield rest.subarray(0, end);
        // Once the consumer asks for more, it has decompressed and parsed this frame.
        reserve(0);
        rest = rest.subarray(end);
      }
    }
    buffered = rest.length > 0 ? [rest] : [];
    size = rest.length;
  }
  yield* buffered;
}

/**
 * Counts the elements and members of the arrays and objects in a JSON text. An empty one counts as one. It allocates
 * nothing and does not validate, so it can run before parsing.
 */
export function jsonParts(bytes: Uint8Array): number {
  let parts = 0;
  let isString = false;
  for (let at = 0; at < bytes.length; at += 1) {
    const byte = bytes[at];
    if (byte === QUOTE) isString = !isString;
    else if (isString) at += byte === BACKSLASH ? 1 : 0;
    else if (byte === COMMA || byte === OPEN_ARRAY || byte === OPEN_OBJECT) parts += 1;
  }
  return parts;
}

const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const COMMA = 0x2c;
const OPEN_ARRAY = 0x5b;
const OPEN_OBJECT = 0x7b;

/** Whether a protobuf message has more than `maxParts` parts. An invalid one is counted up to its first error. */
function hasTooManyParts(bytes: Uint8Array, desc: DescMessage, maxParts: number): boolean {
  if (bytes.length < smallFor(maxParts)) return false;
  const reader = new BinaryReader(bytes);
  let left = maxParts;
  const count = (end: number, { fields }: DescMessage, depth: number): void => {
    const inner = new Map(fields.map((field) => [field.number, field]));
    while (reader.pos < end && left >= 0) {
      const [number, type] = reader.tag();
      left -= 1;
      const field = inner.get(number);
      if (type !== WireType.LengthDelimited || field === undefined || depth === 0) {
        reader.skip(type, number);
        continue;
      }
      const length = reader.uint32();
      if (isPacked(field)) left -= length;
      if (field.message === undefined || field.fieldKind === "map") reader.pos += length;
      else count(reader.pos + length, field.message, depth - 1);
    }
  };
  try {
    count(bytes.length, desc, MAX_DEPTH);
  } catch {
    return left < 0;
  }
  return left < 0;
}

const MAX_DEPTH = 32;

/** Whether the field is a packed list, in which every byte can be an element. */
function isPacked(field: DescField): boolean {
  if (field.fieldKind !== "list") return false;
  const { listKind, scalar } = field;
  return (
    listKind === "enum" ||
    (listKind === "scalar" && scalar !== ScalarType.STRING && scalar !== ScalarType.BYTES)
  );
}

function notUtf8(what: string): Error {
  return toConnectError({
    code: Code.InvalidArgument,
    reason: "INVALID_REQUEST",
    message: `${what} is not valid UTF-8, which JSON requires (RFC 8259 section 8.1). The request was not processed.`,
  });
}

function severalMessages(): Error {
  return toConnectError({
    code: Code.InvalidArgument,
    reason: "INVALID_REQUEST",
    message: "The URL query has more than one message. Send only one. The request was not processed.",
  });
}

function duplicateKey(name: string): Error {
  return toConnectError({
    code: Code.InvalidArgument,
    reason: "INVALID_REQUEST",
    message: `The message has the duplicate key ${quote(name)}. Remove one. The request was not processed.`,
  });
}

function tooManyParts(maxParts: number): Error {
  return toConnectError({
    code: Code.InvalidArgument,
    reason: "TOO_LARGE",
    message: `The message has more than ${String(maxParts)} fields, elements or values. The request was not processed.`,
    metadata: { limit: String(maxParts), unit: "parts" },
  });
}

/** The client is at fault, but gRPC's compression specification prescribes INTERNAL, and Connect follows it. */
function encodingMissing(): Error {
  return toConnectError({
    code: Code.Internal,
    reason: "INVALID_REQUEST",
    message:
      "The message is flagged as compressed, but the request names no encoding. Clear the flag, or send grpc-encoding or connect-content-encoding.",
  });
}
