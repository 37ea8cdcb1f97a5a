import { createReadStream } from "node:fs";
import { buffer } from "node:stream/consumers";

import { decodeText } from "../command/text.ts";
import { UsageError } from "../command/usage-error.ts";

// Messages never quote a value, a variable or a path, because a secret may have been given in its place.

/** More than the longest value that Weir accepts, even in UTF-16, so that a cut-off file is always rejected. */
const MAX_FILE_BYTES = 262_144;

/** Returns the value of an environment variable, without surrounding space. @param owner what it is for. */
export function readVariable(variable: string, owner: string): string {
  return notEmpty(variableOrEmpty(variable), `The environment variable of ${owner}`);
}

/** Like {@link readVariable}, but returns "" for a variable that is missing or empty. */
export function variableOrEmpty(variable: string): string {
  return Object.hasOwn(process.env, variable) ? process.env[variable]!.trim() : "";
}

/** Returns the content of a file, without surrounding space. @param owner what it is for. */
export async function readSmallFile(path: string, owner: string): Promise<string> {
  const content = await buffer(createReadStream(path, { end: MAX_FILE_BYTES }))
    .then(decodeText)
    .catch(({ code, message }: NodeJS.ErrnoException) => {
      throw new UsageError(
        `Cannot read the file of ${owner}${code === undefined ? `. ${message}` : ` (${code}).`}`,
      );
    });
  return notEmpty(content, `The file of ${owner}`);
}

/** Returns a value without surrounding space, or throws a UsageError if that leaves nothing. */
export function notEmpty(value: string, what: string): string {
  if (value.trim() === "") throw new UsageError(`${what} is missing or empty.`);
  return value.trim();
}
