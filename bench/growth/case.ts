import { type Version } from "../support/versions.ts";

/** Each function does its work once, and returns the cost in the case's unit. */
export type Pair = Readonly<Record<"measured" | "plain", () => Promise<number>>>;

/** Work whose cost could grow faster than its input, and a plain counterpart that shows what it should cost. */
export interface GrowthCase {
  /** The smaller size. The case also runs at ten times this size. */
  readonly size: number;
  readonly describe: (size: string) => string;
  /** Follows the counterpart's cost, such as "with json.dumps first". */
  readonly counterpart: string;
  readonly unit: string;
  /** Starts what the case needs, in `stack`. Returns a function that prepares one size, and is called for the smaller first. */
  start(version: Version, stack: AsyncDisposableStack): Promise<(size: number) => Promise<Pair>>;
}
