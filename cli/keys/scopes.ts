import {
  explainScope,
  SCOPE_PRESETS,
  SCOPES,
  splitScope,
  warningsAbout,
  wideScopesIn,
} from "../../lib/frontend/scopes.ts";
import { UsageError } from "../command/usage-error.ts";

/** The option that gives the narrow form of each scope. */
const NARROW_OPTIONS = {
  "events.write": "source",
  "events.read": "type",
  "deliveries.pull": "subscription",
} as const;

/** The options of `weir keys create` that choose scopes. */
export type ScopeOptions = Readonly<
  Partial<Record<"scope" | "preset" | "source" | "type" | "subscription", readonly string[]>>
>;

/**
 * Returns the scopes that the options ask for. --source, --type and --subscription narrow those of a preset.
 *
 * @throws UsageError if --scope or a preset would lift such a limit.
 */
export function chooseScopes(options: ScopeOptions): string[] {
  const listed = itemsOf(options.scope);
  const narrow = Object.entries(NARROW_OPTIONS).flatMap(([full, option]) =>
    (options[option] ?? []).map((pattern) => {
      if (listed.includes(full))
        throw new UsageError(`--scope ${full} would lift the limit of --${option}. Leave out one of them.`);
      if (pattern.includes(","))
        throw new UsageError(`--${option} takes one value without commas. Repeat the option for more.`);
      return `${full}:${pattern}`;
    }),
  );
  const presets = itemsOf(options.preset)
    .flatMap(scopesOfPreset)
    .filter((scope) => !narrow.some((each) => splitScope(each)?.full === scope));
  if (options.type !== undefined && presets.includes("admin.read"))
    throw new UsageError(
      "The preset has admin.read, which reads the dead letters of every type. With --type, choose further scopes with --scope.",
    );
  return [...new Set([...narrow, ...presets, ...listed])];
}

/** A line for each wide scope of a new key, which names the option that avoids it, and one for each warning. */
export function adviseOnWideScopes(scopes: readonly string[]): string {
  const advice = wideScopesIn(scopes).map(
    ({ scope, label }) =>
      `It ${label.toLowerCase()}. To limit a key, create it with --${NARROW_OPTIONS[scope]}.\n`,
  );
  return [...advice, ...warningsAbout(scopes).map((text) => `Warning: ${text}\n`)].join("");
}

/** The scopes and presets, for the help text. */
export function describeScopes(): string {
  const line = (name: string, text: string): string => `  ${name.padEnd(21)}${text}\n`;
  const scopes = (["events.write:SOURCE", "events.read:TYPE", "deliveries.pull:ID", ...SCOPES] as const).map(
    (scope) => {
      const { allows, isIrreversible } = explainScope(scope);
      return line(scope, isIrreversible ? `${allows} (irreversible)` : allows);
    },
  );
  const presets = [...SCOPE_PRESETS].map(([name, each]) => line(name, each.join(", ")));
  return `\nScopes:\n${scopes.join("")}\nPresets:\n${presets.join("")}`.trimEnd();
}

function itemsOf(lists: readonly string[] = []): string[] {
  return lists.flatMap((list) => list.trim().split(/[\s,]+/));
}

function scopesOfPreset(name: string): readonly string[] {
  const scopes = SCOPE_PRESETS.get(name);
  if (scopes !== undefined) return scopes;
  throw new UsageError(
    `Unknown preset ${JSON.stringify(name)}. Use ${[...SCOPE_PRESETS.keys()].join(", ")}.`,
  );
}
