import { escapeControls } from "../output/control-characters.ts";

/** Formats a value as one line of JSON that has no raw control or bidirectional formatting characters. */
export function jsonLine(value: unknown): string {
  const escape = (character: string): string => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
  return `${escapeControls(JSON.stringify(value)).replace(/\p{Bidi_Control}/gu, escape)}\n`;
}
