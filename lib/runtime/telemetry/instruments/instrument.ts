/** The labels of an instrument that has none. */
export type Unlabelled = Readonly<Record<never, never>>;

/** The documentation of an instrument. */
export interface Instrument<Labels> {
  /** A UCUM unit, following OpenTelemetry's conventions: s, By, {event}. */
  readonly unit: string;
  /** A description for operators. */
  readonly help: string;
  /** The values of each label, or a description of them. */
  readonly labels: { readonly [L in keyof Labels]: readonly Labels[L][] | string };
}

/** The documentation of a set of instruments, by name. */
export type Instruments<Labels, Extra = unknown> = {
  readonly [N in keyof Labels]: Instrument<Labels[N]> & Extra;
};

export const SECONDS: readonly number[] = [
  0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30,
];
