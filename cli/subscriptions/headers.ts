import { createReadStream } from "node:fs";
import { text } from "node:stream/consumers";

import { UsageError } from "../command/usage-error.ts";

/** The options that give a webhook's custom headers. */
export interface HeaderOptions {
  readonly header?: readonly string[];
  readonly headerEnv?: readonly string[];
  readonly headerFile?: readonly string[];
}

/** More than the longest value that Weir accepts, so that a cut-off file is always rejected. */
const MAX_FILE_BYTES = 16_384;

/**
 * Returns the headers by lower-case name. Throws a UsageError for an empty or repeated one. Messages never quote a value,
 * a variable or a path, because a secret may have been given in its place.
 */
export async function readHeaders(options: HeaderOptions): Promise<Map<string, string>> {
  const headers = new Map<string, string>();
  const add = (name: string, value: string | undefined, origin: string): void => {
    if (!value?.trim()) throw new UsageError(`${origin} of the header ${name} is missing or empty.`);
    if (headers.has(name.toLowerCase())) throw new UsageError(`The header ${name} is given more than once.`);
    headers.set(name.toLowerCase(), value.trim());
  };
  for (const given of options.header ?? []) add(...split(given, '--header "NAME: VALUE"'), "The value");
  for (const given of options.headerEnv ?? []) {
    const [name, variable] = split(given, "--header-env NAME=VARIABLE");
    add(name, Object.hasOwn(process.env, variable) ? process.env[variable] : "", "The environment variable");
  }
  for (const given of options.headerFile ?? []) {
    const [name, path] = split(given, "--header-file NAME=PATH");
    const value = await text(createReadStream(path, { end: MAX_FILE_BYTES })).catch(
      ({ code }: NodeJS.ErrnoException) => {
        throw new UsageError(`Cannot read the file of the header ${name} (${code}).`);
      },
    );
    add(name, value, "The file");
  }
  return headers;
}

function split(given: string, usage: string): [name: string, rest: string] {
  const [, name, rest] = /^([\w.-]+)[:=](.*)$/s.exec(given) ?? [];
  if (name === undefined) throw new UsageError(`Write ${usage}.`);
  return [name, rest!];
}
