import { Option } from "commander";

import { repeated } from "../command/arguments.ts";
import { UsageError } from "../command/usage-error.ts";
import { notEmpty, readSmallFile, readVariable } from "./option-values.ts";

/** The options that give a webhook's custom headers and event headers. */
export interface HeaderOptions {
  readonly header?: readonly string[];
  readonly headerEnv?: readonly string[];
  readonly headerFile?: readonly string[];
  readonly eventHeader?: readonly string[];
}

export const EVENT_HEADER_OPTION: Option = new Option(
  "--event-header <name=text>",
  "send a header that is filled from the event, such as 'X-Event-Type=${type}' (repeatable)",
).argParser(repeated);

/** Returns the custom headers by lower-case name. Throws a UsageError, which quotes no value, for an empty or repeated one. */
export async function readHeaders(options: HeaderOptions): Promise<Map<string, string>> {
  const headers = new Map<string, string>();
  const add = (name: string, value: string): void => {
    if (headers.has(name.toLowerCase())) throw new UsageError(`The header ${name} is given more than once.`);
    headers.set(name.toLowerCase(), value);
  };
  for (const given of options.header ?? []) {
    const [name, value] = split(given, '--header "NAME: VALUE"');
    add(name, notEmpty(value, `The value of the header ${name}`));
  }
  for (const given of options.headerEnv ?? []) {
    const [name, variable] = split(given, "--header-env NAME=VARIABLE");
    add(name, readVariable(variable, `the header ${name}`));
  }
  for (const given of options.headerFile ?? []) {
    const [name, path] = split(given, "--header-file NAME=PATH");
    add(name, await readSmallFile(path, `the header ${name}`));
  }
  return headers;
}

/** Returns the event headers. Throws a UsageError for an empty or repeated one. */
export function readEventHeaders({ eventHeader = [] }: HeaderOptions): Record<string, string> {
  const headers = new Map<string, [name: string, text: string]>();
  for (const given of eventHeader) {
    const [name, text] = split(given, "--event-header 'NAME=TEXT'");
    if (headers.has(name.toLowerCase())) throw new UsageError(`The header ${name} is given more than once.`);
    // In double quotes, a shell replaces a placeholder with nothing.
    if (text.trim() === "")
      throw new UsageError(
        `The header ${name} is empty. Put a placeholder in single quotes, as in '\${type}'.`,
      );
    headers.set(name.toLowerCase(), [name, text.trim()]);
  }
  return Object.fromEntries(headers.values());
}

function split(given: string, usage: string): [name: string, rest: string] {
  const [, name, rest] = /^([\w.-]+)[:=](.*)$/s.exec(given) ?? [];
  if (name === undefined) throw new UsageError(`Write ${usage}.`);
  return [name, rest!];
}
