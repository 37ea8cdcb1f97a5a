import { type JsonValue } from "@bufbuild/protobuf";
import { type CodeSample } from "#core/openapi.ts";

/** In an example, the time at which its command is run. A fixed time would soon be too old to accept. */
export const NOW = "$(date -u +%Y-%m-%dT%H:%M:%SZ)";

/** The option of a command that sends the token. */
export const TOKEN_HEADER = '-H "Authorization: Bearer $WEIR_TOKEN"';

/** A command, from the parts that go on separate lines. */
export function command(label: string, lines: readonly string[]): CodeSample {
  return { lang: "Shell", label, source: lines.join(" \\\n  ") };
}

/** The URL of a path, as a shell word. */
export function urlWord(path: string): string {
  return `"$WEIR_URL${path}"`;
}

/** A JSON value as a shell word, in which only {@link NOW} is expanded. */
export function jsonWord(value: JsonValue): string {
  const line = JSON.stringify(value);
  const text = line.length > 90 ? JSON.stringify(value, null, 2).replaceAll("\n", "\n  ") : line;
  return `'${text.replaceAll("'", String.raw`'\''`).replaceAll(NOW, () => `'"${NOW}"'`)}'`;
}

/** The options of curl that send a JSON body. */
export function jsonBody(value: JsonValue, contentType = "application/json"): string[] {
  return [`-H 'Content-Type: ${contentType}'`, `-d ${jsonWord(value)}`];
}
