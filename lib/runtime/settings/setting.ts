import { type z } from "zod";

import { type Schema } from "./schemas.ts";

/** One setting: its variable, how to parse it, and its documentation. */
export interface Setting {
  /** The environment variable. */
  readonly name: `WEIR_${string}`;
  readonly schema: Schema<unknown>;
  /** The value used if the variable is unset, written as an operator would write it. */
  readonly default?: string;
  /** A process that reads this setting's group does not start without it. */
  readonly required?: true;
  /** The unit shown in the documentation. Durations and sizes include their unit in the value. */
  readonly unit: string;
  /** A description for operators. */
  readonly description: string;
  /** Few operators have a reason to change it, so the manual lists it on a separate page. */
  readonly advanced?: true;
  /** The value is never printed. */
  readonly secret?: true;
  /** It restricts access or protects a connection. While it is unset, a misspelling of it stops the start. */
  readonly protects?: true;
}

type Settings = Readonly<Record<string, Setting>>;

/** What these settings parse into. A value can be undefined, unless its setting has a default or is required. */
export type ValuesOf<S extends Settings> = {
  readonly [K in keyof S]:
    | z.output<S[K]["schema"]>
    | (S[K] extends { readonly default: string } | { readonly required: true } ? never : undefined);
};

/** Records that a variable is invalid. Parsing continues, so that every problem is found. */
export type Report = (name: `WEIR_${string}`, problem: string) => void;

/** A constraint that involves several settings of a group. */
export interface Rule<V> {
  /** The rule is checked if all of these settings were parsed, even if others in the group were not. */
  readonly keys: readonly (keyof V)[];
  /** Must read only the values listed in `keys`. */
  check(values: V, report: Report): void;
}

/** Settings that are read together. C is the configuration that is built from their values. */
export interface Group<S extends Settings, C> {
  readonly title: string;
  readonly settings: S;
  /** Constraints across settings, apart from those that `build` reports. */
  readonly rules?: readonly Rule<ValuesOf<NoInfer<S>>>[];
  /**
   * Builds the configuration once all settings are parsed, or reports why it cannot. `given` are the settings that were
   * set. Without it, the values are the configuration.
   */
  build?(values: ValuesOf<NoInfer<S>>, report: Report, given: ReadonlySet<string>): C | undefined;
}

/** Inference alone would accept a misspelled key, and a misspelled `secret` would print the value. */
type WithoutUnknownKeys<S> = { [K in keyof S]: Record<Exclude<keyof S[K], keyof Setting>, never> };

/** Infers the types of a group from the schemas of its settings. */
export function defineGroup<S extends Settings, C = ValuesOf<S>>(
  group: Group<S, C> & { readonly settings: NoInfer<WithoutUnknownKeys<S>> },
): Group<S, C> {
  return group;
}

/** The configuration that a group builds. Durations are in milliseconds and sizes in bytes. */
export type ConfigOf<G extends AnyGroup> = Readonly<NonNullable<ReturnType<NonNullable<G["build"]>>>>;

/** A configuration with a pool, whose size raises the default budget of connections if it is set. */
export type WithPool<V> = V & { readonly isPoolSizeSet: boolean };

/** The `build` of a group that has a setting `poolSize`. */
export function buildWithPool<V>(values: V, _report: Report, given: ReadonlySet<string>): WithPool<V> {
  return { ...values, isPoolSizeSet: given.has("poolSize") };
}

/** A group with its value types erased. */
export interface AnyGroup {
  readonly title: string;
  readonly settings: Settings;
  readonly rules?: readonly {
    readonly keys: readonly string[];
    check(values: never, report: Report): void;
  }[];
  build?(values: never, report: Report, given: ReadonlySet<string>): unknown;
}
