import { isUtf8 } from "node:buffer";

/** Whether a media type declares JSON, such as application/json or application/ld+json. */
export function isJsonType(type: string): boolean {
  return /^[^;]*[/+]json\s*(;|$)/i.test(type);
}

/** Returns a payload as text, or undefined if it is binary. */
export function textOf(data: Uint8Array): string | undefined {
  return isUtf8(data) && !data.includes(0) ? Buffer.from(data).toString() : undefined;
}

/** Returns a payload as text if it is valid JSON. */
export function jsonTextOf(data: Uint8Array): string | undefined {
  const text = textOf(data);
  try {
    JSON.parse(text ?? "");
    return text;
  } catch {
    return undefined;
  }
}
