import { existsSync } from "node:fs";
import { type JsonObject } from "@bufbuild/protobuf";

import { type Subscription } from "../../../sdk/deliveries.ts";
import { expectationKindOf } from "../../../lib/frontend/deliveries/expectations.ts";
import { tenantIdIn } from "../../../sdk/tenants.ts";
import { type ConnectionOptions, isTenant } from "../../command/connection.ts";
import { toText } from "../../command/layout.ts";
import { UsageError } from "../../command/usage-error.ts";
import { type Context } from "../../deliveries/subcommand.ts";
import { reading, writeText } from "../../files/documents.ts";
import { isObject } from "../../files/exact-json.ts";
import { formatYaml, updateYaml } from "../../files/yaml.ts";
import { plural } from "../../output/progress.ts";
import { tenantName } from "../../tenants/name.ts";
import { listOwned } from "./calls.ts";
import { concealed } from "./describe.ts";
import {
  formatPath,
  hasSigningSecret,
  hasToken,
  includesPath,
  isSameFilter,
  type Path,
  SECRET_URL,
  setAt,
  settingsOf,
  shortenedPathsOf,
  SIGNING_SECRET,
  START_TIME,
  WEBHOOK_URL,
} from "./fields.ts";
import { type Entry, pathOfOwner, readSubscriptionFile, type SubscriptionFile } from "./file.ts";

/** Prints subscriptions as YAML, or writes them to a file. One that exists keeps its comments and variables' names. */
export async function exportSubscriptions(
  { client, options, print }: Context<ConnectionOptions & { readonly prune?: true }>,
  path: string | undefined,
): Promise<void> {
  const file = path !== undefined && existsSync(path) ? readSubscriptionFile(path) : undefined;
  const owners = options.tenant === undefined ? (file?.owners ?? [""]) : [tenantName(options.tenant)];
  const stored: Subscription[] = [];
  for (const parent of owners) stored.push(...(await listOwned(client, parent)));

  // With a tenant's token, "" is that tenant. A new file names it, so that an operator's token cannot misapply the file.
  const isOwn = isTenant(options) && file?.owners.includes("") === true;
  const parentOf = ({ name }: Subscription): string =>
    isOwn ? "" : (/^tenants\/[^/]+/.exec(name)?.[0] ?? "");
  const members = (file?.members ?? {}) as JsonObject;
  for (const parent of owners) {
    if (parent !== "tenants/-" && (parent !== "" || !isTenant(options)))
      branchOf(members, pathOfOwner(parent));
  }
  if (Object.keys(members).length === 0) members["tenants"] = {};

  const entries = new Map(file?.entries.map((entry) => [`${entry.parent} ${entry.id}`, entry]));
  const nameVariable = createVariableNamer(file);
  for (const subscription of stored) {
    const [parent, id] = [parentOf(subscription), subscription.name.split("/").at(-1)!];
    const key = `${parent} ${id}`;
    const branch = branchOf(members, pathOfOwner(parent));
    const settings = toMembers(subscription, entries.get(key), (at) =>
      nameVariable([
        tenantIdIn(subscription.name) ?? "",
        id,
        ...at.slice(at.includes("extra_signature") ? -2 : -1),
      ]),
    );
    keepEmptyValues(branch[id], settings);
    if (entries.get(key)?.startTime) settings[START_TIME] = (branch[id] as JsonObject)[START_TIME]!;
    branch[id] = settings;
    entries.delete(key);
  }
  const others = [...entries.values()].filter(
    ({ parent }) => owners.includes(parent) || (parent !== "" && owners.includes("tenants/-")),
  );
  if (options.prune) for (const { parent, id } of others) delete branchOf(members, pathOfOwner(parent))[id];

  const shortenedCount = stored.flatMap(shortenedPathsOf).length;
  if (shortenedCount > 0)
    process.stderr.write(
      `Variables stand for ${plural(shortenedCount, "URL")}, because reading a whole URL needs the scope subscriptions.write.\n`,
    );
  const shown = stored.map((each) => concealed(each));
  if (path === undefined) return print(shown, formatYaml(members));
  const text = file
    ? reading(path, () => updateYaml(file.text, members, { inlineLists: true }))
    : formatYaml(members);
  if (text !== file?.text) writeText(path, text);
  const lines = others.map(({ parent, id }) => {
    const name = formatPath([...pathOfOwner(parent), id]);
    return options.prune ? `Removed ${name}` : `Kept ${name}, which Weir does not have. --prune removes it.`;
  });
  await print(
    shown,
    toText([
      ...lines,
      `${plural(stored.length, "subscription")}, ${path} ${text === file?.text ? "unchanged" : "written"}.`,
    ]),
  );
}

/** @param entry the subscription as the file has it already. */
function toMembers(
  subscription: Subscription,
  entry: Entry | undefined,
  nameVariable: (path: Path) => string,
): JsonObject {
  const kind = subscription.destination.case ?? expectationKindOf(subscription);
  if (kind === undefined)
    throw new UsageError(
      `This version of weir does not know the destination of ${subscription.name}. Upgrade it.`,
    );
  const members: JsonObject = {};
  const shortened = shortenedPathsOf(subscription);
  const inFile = entry && settingsOf(entry.subscription);
  for (const [key, setting] of settingsOf(subscription)) {
    const { path, isSecret } = setting;
    const written = inFile?.get(key);
    const { value } = written !== undefined && isSameFilter(written, setting) ? written : setting;
    const needsVariable = isSecret || hasToken(setting) || includesPath(shortened, path);
    const env = entry?.variables.get(key) ?? (needsVariable ? nameVariable(path) : undefined);
    setAt(members, path, env === undefined ? value : { env });
    if (env !== undefined && key === formatPath(WEBHOOK_URL)) setAt(members, SECRET_URL, isSecret);
  }
  members[kind] ??= {};
  const env = entry?.variables.get(formatPath(SIGNING_SECRET));
  if (hasSigningSecret(subscription) && (entry === undefined || env !== undefined))
    setAt(members, SIGNING_SECRET, { env: env ?? nameVariable(SIGNING_SECRET) });
  return members;
}

/** Copies the values that mean the same as no value, such as `ordered: false`. A merge that has one could not stay without it. */
function keepEmptyValues(written: unknown, settings: unknown): void {
  if (!isObject(written) || !isObject(settings)) return;
  for (const [key, value] of Object.entries(written)) {
    if (Object.hasOwn(settings, key)) keepEmptyValues(value, settings[key]);
    else if (Array.isArray(value) ? value.length === 0 : !value) Object.assign(settings, { [key]: value });
  }
}

/** Returns what makes a variable's name from words. No two settings get the same one. */
function createVariableNamer(file: SubscriptionFile | undefined): (words: readonly string[]) => string {
  const taken = new Set(file?.entries.flatMap(({ variables }) => [...variables.values()]));
  return (words) => {
    // The prefix keeps a name from being that of an unrelated secret, such as DATABASE_URL, which `apply` would send.
    const stem = ["SUBSCRIPTION", ...words]
      .join("_")
      .toUpperCase()
      .replace(/[^A-Z\d]+/g, "_");
    let name = stem;
    for (let number = 2; taken.has(name); number += 1) name = `${stem}_${number}`;
    taken.add(name);
    return name;
  };
}

/** The object at a path, which is added if it is missing. Any text can be a key, even "constructor". */
function branchOf(tree: JsonObject, path: Path): JsonObject {
  return path.reduce((parent, key) => {
    if (!Object.hasOwn(parent, key))
      Object.defineProperty(parent, key, { value: {}, enumerable: true, writable: true, configurable: true });
    return parent[key] as JsonObject;
  }, tree);
}
