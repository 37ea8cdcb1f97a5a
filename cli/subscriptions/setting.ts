import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { Option } from "commander";

/** An option, and the field of a Subscription that it sets. */
export interface Setting {
  /** "destination." at its start stands for any kind of destination, and "push." for any that Weir sends to. */
  readonly path: string;
  readonly option: Option;
  /** Turns the option's value into the field's. Undefined leaves the field empty. */
  readonly read: (value: never, flag: string) => unknown;
  /** The help of the option with `--no-` before it, which `update` then has. */
  readonly off?: string;
}

export function setting(path: string, option: Option, read: Setting["read"] = (value) => value): Setting {
  return { path, option, read };
}

export function flag(
  flags: string,
  help: string,
  parse?: (text: string, previous: never) => unknown,
): Option {
  const option = new Option(flags, help);
  return parse === undefined ? option : option.argParser(parse as (text: string) => unknown);
}

/** Reads a duration that 0 removes. */
export function unlessZero(ms: number): unknown {
  return ms === 0 ? undefined : durationFromMs(ms);
}
