import { type PullOptions, type Settings } from "./commands.ts";

// Every pair of options that a subscription can have, each with one hot key and with many keys.

/** A subscription, how it is pulled, and how its events are spread over keys. */
export interface Case {
  readonly settings: Settings;
  readonly demand?: PullOptions | undefined;
  readonly keys: "one hot key" | "many keys";
}

type Option = Partial<Settings> & Pick<Case, "demand">;

/** A pull subscription without any option. */
export const PLAIN: Settings = { kind: "pull", ordered: false, maxAge: undefined, delays: [0.5] };

const FOR_BOTH: Readonly<Record<string, Option>> = {
  order: { ordered: true },
  "a maximum age": { maxAge: 1.9 },
  "a delay": { delay: 0.95 },
  "a limit": { sharing: { maxInFlight: 50 } },
};
const FOR_PULLS: Readonly<Record<string, Option>> = {
  ...FOR_BOTH,
  coalescing: { kind: "coalescing pull" },
  fairness: { sharing: { fairBy: "subject" } },
  batches: { demand: { maxRunLength: 50, prefetchCount: 100 } },
};
const REFUSED = ["a delay and coalescing", "coalescing and fairness"];

function pairsOf(receiver: string, base: Settings, options: Readonly<Record<string, Option>>) {
  return Object.entries(options).flatMap(([first, one], index, all) =>
    all.slice(index + 1).flatMap(([second, other]) => {
      if (REFUSED.includes(`${first} and ${second}`)) return [];
      const { demand, ...settings } = { ...base, ...one, ...other };
      if (one.sharing && other.sharing) settings.sharing = { ...one.sharing, ...other.sharing };
      return (["one hot key", "many keys"] as const).map((keys) => ({
        name: `${receiver} with ${first} and ${second}, on ${keys},`,
        settings,
        demand,
        keys,
      }));
    }),
  );
}

/** Each case has its name, and its number in this list. */
export const PAIRS: readonly (readonly [string, Case, number])[] = [
  ...pairsOf("a pull", PLAIN, FOR_PULLS),
  ...pairsOf("a webhook", { ...PLAIN, kind: "push" }, FOR_BOTH),
].map(({ name, ...pair }, number) => [name, pair, number]);
