import { ignoredParameters, ignoredVariables, readDatabaseUrl } from "#core/database-url.ts";
import { editDistance } from "#core/filter/suggest.ts";

import { weirCommand } from "./installation.ts";
import { type ExportConfig, resolveExportConfig } from "./telemetry/export-config.ts";
import { SETTINGS } from "./settings.ts";
import { type AnyGroup, type ConfigOf, type Report, type Setting } from "./settings/setting.ts";
// Every process and script reads its settings here, so all of them get `Temporal`.
import "./versions/temporal.mjs";

/** Environment variables by name, as in `process.env`. */
export type Environment = Readonly<Record<string, string | undefined>>;

export type { JwtKeySource } from "./settings/jwt.ts";

/** All settings, validated and typed, by group. Durations are in milliseconds and sizes in bytes. */
export type Config = {
  readonly [G in keyof typeof SETTINGS]: ConfigOf<(typeof SETTINGS)[G]>;
};

/** What is wrong with one variable. Never contains the value of a secret. */
export interface ConfigProblem {
  readonly name: string;
  readonly problem: string;
}

/** The configuration is invalid. The message has one line for each invalid variable. */
export class ConfigError extends Error {
  override readonly name = "ConfigError";
  readonly problems: readonly ConfigProblem[];

  constructor(problems: readonly ConfigProblem[]) {
    const lines = problems.map((entry) => `  ${entry.name} ${entry.problem}`);
    super(`Invalid configuration (\`${weirCommand("config")}\` lists all settings):\n${lines.join("\n")}`);
    this.problems = problems;
  }
}

/**
 * Reads the given groups of settings from the environment. An empty variable counts as unset.
 *
 * @param found problems to report together with those of the groups.
 * @throws ConfigError that names every invalid variable, not just the first.
 */
export function loadConfig<G extends keyof Config>(
  groups: readonly G[],
  env: Environment = process.env,
  found: readonly ConfigProblem[] = [],
): Pick<Config, G> {
  const problems = [...found];
  const report: Report = (name, problem) =>
    problems.push({
      name,
      problem: adopted.has(name) ? `(from ${name.slice(PREFIX.length)}) ${problem}` : problem,
    });
  // Read each group once, so that no problem is reported twice.
  const entries = [...new Set(groups)].map(
    (group) => [group, readGroup(env, SETTINGS[group], report)] as const,
  );
  const config: Partial<Config> = Object.fromEntries(entries);
  if (problems.length > 0) throw new ConfigError(problems);
  return config as Pick<Config, G>;
}

/**
 * Returns the problems in these groups that are about a missing protection, for `weir migrate` to report before any
 * server restarts. Other problems are left out, because it often runs without the servers' files and further settings.
 */
export function missingProtections(groups: readonly (keyof Config)[]): readonly ConfigProblem[] {
  const problems: ConfigProblem[] = [];
  for (const group of groupsInUse(groups)) {
    const settings: readonly Setting[] = Object.values(SETTINGS[group].settings);
    const unset = settings.filter((each) => each.protects && settingText(each) === undefined);
    const names = [SETTINGS.search.settings.databaseUrl, ...unset].map(({ name }) => name);
    readGroup(process.env, SETTINGS[group], (name, problem) => {
      if (names.includes(name)) problems.push({ name, problem });
    });
  }
  return problems;
}

/**
 * Leaves out the groups that this environment has no use for. JSON Web Tokens are verified if any setting speaks of them,
 * so that an incomplete set is an error, but never by a server for tenants only.
 */
export function groupsInUse<G extends keyof Config>(
  groups: readonly G[],
  env: Environment = process.env,
): readonly G[] {
  const { tenantsOnly } = SETTINGS.tenants.settings;
  const isTenantsOnly = tenantsOnly.schema.safeParse(settingText(tenantsOnly, env)).data === true;
  const jwtSettings: readonly Setting[] = [
    ...Object.values(SETTINGS.jwt.settings),
    SETTINGS.console.settings.oidcIssuer,
  ];
  const usesJwt = !isTenantsOnly && jwtSettings.some((setting) => settingText(setting, env) !== undefined);
  return groups.filter((group) => usesJwt || group !== "jwt");
}

/** Returns what this process exports over OTLP, according to its tracing settings and the OTEL_ variables. */
export function loadExportConfig(tracing: Config["tracing"]): ExportConfig {
  return resolveExportConfig(tracing, process.env);
}

/** Returns WEIR_TOKEN, which is not a setting but the token that the CLI sends. Undefined if it is unset or empty. */
export function clientToken(): string | undefined {
  return process.env["WEIR_TOKEN"]?.trim() || undefined;
}

/** The settings that {@link adoptHostVariables} has set. */
const adopted = new Set<string>();

/**
 * Makes PORT and DATABASE_URL, which hosting platforms set, stand in for WEIR_PORT and WEIR_DATABASE_URL where those are
 * unset. The database may then be an application's, so it must pass `checkChosenDatabase` before it is used.
 */
export function adoptHostVariables(): void {
  for (const setting of [SETTINGS.http.settings.port, SETTINGS.database.settings.url]) {
    const value = process.env[setting.name.slice(PREFIX.length)]?.trim();
    if (!value || settingText(setting) !== undefined) continue;
    process.env[setting.name] = value;
    adopted.add(setting.name);
  }
}

/** Which variable names the database. Undefined if there was no choice, because DATABASE_URL is unset. */
export function chosenDatabaseVariable(): "DATABASE_URL" | "WEIR_DATABASE_URL" | undefined {
  if (!process.env["DATABASE_URL"]?.trim()) return undefined;
  return adopted.has("WEIR_DATABASE_URL") ? "DATABASE_URL" : "WEIR_DATABASE_URL";
}

/** Runs synchronous work with an environment variable unset, for libraries that read the environment themselves. */
export function withoutVariable<T>(name: string, work: () => T): T {
  const value = process.env[name];
  Reflect.deleteProperty(process.env, name);
  try {
    return work();
  } finally {
    if (value !== undefined) process.env[name] = value;
  }
}

/** Returns a setting's raw text, or undefined if it is unset or empty. */
export function settingText(setting: Setting, env: Environment = process.env): string | undefined {
  const value = env[setting.name];
  return value === undefined || value.trim() === "" ? undefined : value;
}

function readGroup(env: Environment, group: AnyGroup, report: Report): unknown {
  const values: Record<string, unknown> = {};
  const unreadable = new Set<string>();
  const given = new Set<string>();
  for (const [key, setting] of Object.entries(group.settings)) {
    if (settingText(setting, env) !== undefined) given.add(key);
    else if (setting.protects)
      for (const name of misspellingsOf(setting, env))
        report(setting.name, `is not set, but ${name} is, which is not a setting. Rename or unset ${name}.`);
    const text = settingText(setting, env) ?? setting.default;
    if (text === undefined) {
      values[key] = undefined;
      if (setting.required !== true) continue;
      report(setting.name, `is not set. ${setting.description}`);
      unreadable.add(key);
      continue;
    }
    const read = setting.schema.safeParse(text);
    if (read.success) values[key] = read.data;
    else {
      unreadable.add(key);
      for (const { path, message } of read.error.issues) {
        const [index] = path;
        report(setting.name, typeof index === "number" ? `(item ${index + 1}) ${message}` : message);
      }
    }
  }
  // Report every problem now, so that the operator can fix them all in one attempt.
  for (const rule of group.rules ?? []) {
    if (!rule.keys.some((key) => unreadable.has(key))) rule.check(values as never, report);
  }
  if (unreadable.size > 0) return undefined;
  return group.build === undefined ? values : group.build(values as never, report, given);
}

/** Returns the variables that were probably meant as this setting. Unless one edit apart, their value must suit it too. */
function misspellingsOf(setting: Setting, env: Environment): readonly string[] {
  return findUnknown(env)
    .filter(({ name, meant }) => {
      const value = env[name]?.trim();
      if (meant !== setting.name || !value) return false;
      return editDistance(name, meant) === 1 || setting.schema.safeParse(value).success;
    })
    .map(({ name }) => name);
}

/** Returns a warning for each WEIR_ variable that is not a setting, with a suggestion if one is close, and the {@link ignoredDatabaseOptions}. */
export function unknownVariables(env: Environment = process.env): readonly string[] {
  return findUnknown(env)
    .map(
      ({ name, meant }) =>
        `${name} is not a setting and is ignored${meant ? `; did you mean ${meant}?` : ""}`,
    )
    .concat(ignoredDatabaseOptions(env));
}

function findUnknown(env: Environment): readonly { name: string; meant: string | undefined }[] {
  const known = Object.values<AnyGroup>(SETTINGS).flatMap((group) =>
    Object.values(group.settings).map((setting) => setting.name as string),
  );
  return Object.keys(env)
    .filter((name) => name.startsWith(PREFIX) && !NOT_SETTINGS.test(name) && !known.includes(name))
    .sort()
    .map((name) => {
      const own = name.slice(PREFIX.length);
      const nearest = known
        .map((other) => [editDistance(own, other.slice(PREFIX.length)), other] as const)
        .sort(([a], [b]) => a - b)[0];
      // Three edits can turn a short name into an unrelated one.
      const isNear = nearest !== undefined && nearest[0] <= Math.min(3, own.length / 2);
      return { name, meant: isNear ? nearest[1] : undefined };
    });
}

/** Returns a warning for each of libpq's parameters in a database URL, and each of its variables, that Weir ignores. */
export function ignoredDatabaseOptions(env: Environment = process.env): readonly string[] {
  const { database, search, outbox } = SETTINGS;
  const { name, schema } = outbox.settings.outboxes;
  const urls = [
    ...[database.settings.url, search.settings.databaseUrl].map(
      (each) => [each.name, each.schema.safeParse(env[each.name]).data ?? ""] as const,
    ),
    ...(schema.safeParse(env[name]).data ?? []).map(
      ({ url }, index) => [`${name} (item ${index + 1})`, url] as const,
    ),
  ];
  return urls
    .flatMap(([place, url]) => ignoredParameters(readDatabaseUrl(url).parameters, place))
    .concat(ignoredVariables(env));
}

const PREFIX = "WEIR_";

/**
 * Variables that child processes inherit but that are not settings: those of the launcher, the tests, the CLI, the SDK
 * examples and docs/operating/runbook.md.
 */
const NOT_SETTINGS = /^WEIR_(DEV_|TEST_|URL$|WORKERS_URL$|OUTBOX_URL$|TOKEN$)/;
