import { ConfigError, groupsInUse, loadConfig, settingText } from "./config.ts";
import { SETTINGS } from "./settings.ts";
import { type AnyGroup, type Setting } from "./settings/setting.ts";

const GROUPS = Object.values<AnyGroup>(SETTINGS);

/** Every setting with its value in this environment; secrets are hidden. */
export function settingsList(): string {
  const lines = GROUPS.flatMap((group) => [
    group.title,
    ...Object.values(group.settings).flatMap((setting) => [
      `  ${setting.name} = ${currentValue(setting)}`,
      `      ${setting.description}`,
      `      ${setting.unit}; ${defaultOf(setting)}`,
    ]),
    "",
  ]);
  return lines.join("\n");
}

/** One JSON line for each setting. The value is null for a secret, and if there is neither a value nor a default. */
export function settingsJson(): string {
  const lines = GROUPS.flatMap((group) => Object.values(group.settings)).map((setting) => {
    const text = settingText(setting);
    const isSecret = setting.secret === true;
    const value = isSecret ? undefined : (text?.replaceAll(USER_INFO, HIDDEN_USER_INFO) ?? setting.default);
    return JSON.stringify({ name: setting.name, value: value ?? null, isSet: text !== undefined, isSecret });
  });
  return `${lines.join("\n")}\n`;
}

function currentValue(setting: Setting): string {
  const text = settingText(setting);
  if (text === undefined) return setting.default === undefined ? "(not set)" : shown(setting.default);
  return setting.secret === true ? "(set, hidden)" : text.replaceAll(USER_INFO, HIDDEN_USER_INFO);
}

/** The user and password of a URL. */
const USER_INFO = /:\/\/[^/?#\s]*@/g;
const HIDDEN_USER_INFO = "://(hidden)@";

function defaultOf(setting: Setting): string {
  if (setting.default !== undefined) return `default ${shown(setting.default)}`;
  if (setting === SETTINGS.jwt.settings.algorithm) return "required for JSON Web Tokens";
  return setting.required === true ? "required" : "no default";
}

function shown(value: string): string {
  return value === "" ? "(empty)" : value;
}

/** Returns a heading and one line for each problem with the current settings, or nothing if they are valid. */
export function settingsProblems(): readonly string[] {
  try {
    loadConfig(groupsInUse(Object.keys(SETTINGS) as (keyof typeof SETTINGS)[]));
    return [];
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    const problems = error.problems.map((entry) => `  ${entry.name} ${entry.problem}`);
    return ["A process that reads these settings would not start:", ...problems];
  }
}

const MAIN_PAGE = "docs/reference/settings.md";
const ADVANCED_PAGE = "docs/reference/advanced-settings.md";

/** The path of the manual's page that describes a variable. It is the main page for a variable that is not a setting. */
export function pageOfSetting(name: string): string {
  return findSetting(name)?.advanced === true ? ADVANCED_PAGE : MAIN_PAGE;
}

/** The manual's two pages of settings, by their paths. */
export function settingsPages(): ReadonlyMap<string, string> {
  const common = COMMON.map((name) => findSetting(name)!);
  const main = [MAIN_HEAD, ...table("The settings that most installations need", common)];
  const advanced = [ADVANCED_HEAD];
  for (const { title, settings } of GROUPS) {
    const ordinary = Object.values(settings).filter((setting) => setting.advanced !== true);
    const rare = Object.values(settings).filter((setting) => setting.advanced === true);
    if (ordinary.length > 0) main.push(...table(title, ordinary));
    if (rare.length > 0) advanced.push(...table(title, rare));
    if (ordinary.length > 0 && rare.length > 0)
      main.push("", `This group also has [advanced settings](advanced-settings.md#${anchorOf(title)}).`);
  }
  return new Map([
    [MAIN_PAGE, `${main.join("\n")}\n`],
    [ADVANCED_PAGE, `${advanced.join("\n")}\n`],
  ]);
}

function findSetting(name: string): Setting | undefined {
  return GROUPS.flatMap((group) => Object.values(group.settings)).find((setting) => setting.name === name);
}

function anchorOf(heading: string): string {
  return heading
    .toLowerCase()
    .replaceAll(/[^\w -]/g, "")
    .replaceAll(" ", "-");
}

const COMMON = [
  "WEIR_DATABASE_URL",
  "WEIR_SECRET_KEYS",
  "WEIR_KAFKA_BROKERS",
  "WEIR_JWT_ALGORITHM",
  "WEIR_JWT_ISSUER",
  "WEIR_JWT_AUDIENCE",
  "WEIR_HOST",
  "WEIR_PORT",
  "WEIR_WORKERS_PORT",
  "WEIR_WEBHOOK_ALLOWED_NETWORKS",
  "WEIR_OUTBOXES",
  "WEIR_RETENTION",
];

function table(title: string, settings: readonly Setting[]): readonly string[] {
  const rows = settings.map((setting) => {
    const secret = setting.secret === true ? " Secret: never printed." : "";
    return `| \`${setting.name}\` | ${defaultCell(setting)} | ${setting.unit} | ${setting.description}${secret} |`;
  });
  return [
    "",
    `## ${title}`,
    "",
    "| Variable | Default | Unit | Meaning |",
    "| --- | --- | --- | --- |",
    ...rows,
  ];
}

function defaultCell(setting: Setting): string {
  if (setting === SETTINGS.jwt.settings.algorithm) return "required for JWTs";
  if (setting.required === true) return "**required**";
  if (setting.default === undefined) return "–";
  return setting.default === "" ? "(empty)" : `\`${setting.default}\``;
}

const MAIN_HEAD = `# Settings (environment variables)

Every setting is an environment variable. Weir needs only the first one below to start, and the second one for webhooks.
Most installations set only the twelve in the first table. The other tables list by group the settings that you may have a reason to change. Timeouts, queues, pools and other
limits whose defaults suit most installations are [advanced settings](advanced-settings.md). \`weir config\` shows the current values of all settings.
This page is generated from \`lib/runtime/settings\` by \`npm run config -- --markdown\`.

An empty variable counts as unset. Durations need a unit: \`250ms\`, \`30s\`, \`10m\`, \`24h\`, \`7d\`. So do sizes:
\`1024B\`, \`512KiB\`, \`64MiB\`, \`1GiB\`. Lists are comma-separated. A process reads only the groups that it needs. If
any value is invalid, it lists all invalid values and does not start. It warns about unknown \`WEIR_\` variables,
and does not start if one looks like a misspelling of an unset setting that restricts access, such as \`WEIR_TENANTS_ONLY\`.

The standard \`OTEL_\` variables are described in [telemetry.md](telemetry.md#opentelemetry-variables).`;

const ADVANCED_HEAD = `# Advanced settings

The defaults of these settings suit most installations. Change one only if an error, the [runbook](../operating/runbook.md) or a measurement
points to it. [Settings](settings.md) has the other settings, and says how to write durations, sizes and lists.
This page is generated from \`lib/runtime/settings\` by \`npm run config -- --markdown\`.`;
