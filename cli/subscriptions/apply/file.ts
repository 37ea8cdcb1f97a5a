import { formatTenantName, tenantIdIn } from "../../../sdk/tenants.ts";
import { type UsageError } from "../../command/usage-error.ts";
import { invalidFile, reading, readText } from "../../files/documents.ts";
import { isObject } from "../../files/exact-json.ts";
import { createLineFinder, parseYaml } from "../../files/yaml.ts";
import { formatPath, type Path } from "./fields.ts";
import { type Wanted } from "./change.ts";
import { entriesOf, type FileSettings, readSettings, type Report } from "./read-settings.ts";

/** A subscription in a file. */
export interface Entry extends FileSettings, Pick<Wanted, "parent" | "id"> {}

/** What is wrong at one place in a file. */
export type Remark = readonly [path: Path, text: string];

/** A valid file of subscriptions. */
export interface SubscriptionFile {
  readonly text: string;
  readonly members: Readonly<Record<string, unknown>>;
  /** The owners that it names, with or without subscriptions, as in {@link Wanted.parent}. */
  readonly owners: readonly string[];
  readonly entries: readonly Entry[];
  /** Puts the line number and the path before each remark, in the order of the file. */
  locate(this: void, remarks: readonly Remark[]): string[];
}

const MAX_LISTED_PROBLEMS = 40;

/** The place of an owner's subscriptions in a file. */
export function pathOfOwner(parent: string): Path {
  return parent === "" ? ["subscriptions"] : ["tenants", tenantIdIn(parent)!, "subscriptions"];
}

/** Reads a file and the environment variables that it names. Throws a UsageError that lists what is wrong with it. */
export function readSubscriptionFile(path: string): SubscriptionFile {
  const text = readText(path);
  const members = reading(path, () => parseYaml(text, false));
  const lineOf = createLineFinder(text);
  const locate: SubscriptionFile["locate"] = (remarks) =>
    remarks
      .map(([at, remark]) => ({ line: lineOf(at), at, remark }))
      .toSorted((a, b) => a.line - b.line)
      .map(({ line, at, remark }) => `line ${line}: ${at.length > 0 ? `${printable(at)}: ` : ""}${remark}`);

  const problems: Remark[] = [];
  const report: Report = (at, problem) => void problems.push([at, problem]);
  const owners: string[] = [];
  const entries: Entry[] = [];

  function readOwner(parent: string, subscriptions: unknown): void {
    const at = pathOfOwner(parent);
    owners.push(parent);
    for (const [id, settings] of entriesOf(subscriptions, at, report))
      entries.push({
        parent,
        id,
        ...readSettings(settings, (inner, what) => report([...at, id, ...inner], what)),
      });
  }

  function readTenant(id: string, tenant: unknown): void {
    const at = ["tenants", id];
    const parent = id.isWellFormed() ? formatTenantName(id) : "";
    if (tenantIdIn(parent) !== id)
      return report(at, "This is not a tenant's id. See docs/reference/tenants.md.");
    for (const [key, value] of entriesOf(tenant, at, report)) {
      if (key === "subscriptions") readOwner(parent, value);
      else report([...at, key], 'Unknown key. A tenant has only "subscriptions".');
    }
  }

  if (members === null) report([], 'The file is empty. For no subscriptions, write "subscriptions: {}".');
  for (const [key, value] of entriesOf(members ?? {}, [], report)) {
    if (key === "subscriptions") readOwner("", value);
    else if (key === "tenants")
      for (const [id, each] of entriesOf(value, [key], report)) readTenant(id, each);
    else if (!key.startsWith("x-"))
      report(
        [key],
        "Unknown key. Use subscriptions or tenants, or for YAML anchors a key that starts with x-.",
      );
  }
  if (problems.length > 0 || !isObject(members)) throw rejectedFile(path, locate(problems));
  return { text, members, owners, entries, locate };
}

/** The error for a file with these problems. */
export function rejectedFile(path: string, problems: readonly string[]): UsageError {
  const omitted = problems.length - MAX_LISTED_PROBLEMS;
  return invalidFile(path, [
    ...problems.slice(0, MAX_LISTED_PROBLEMS),
    ...(omitted > 0 ? [`and ${omitted} more`] : []),
  ]);
}

/** A bad key is often a whole header line, with its secret. */
function printable(path: Path): string {
  const isTenantId = (index: number): boolean => index === 1 && path[0] === "tenants";
  return formatPath(path.map((key, index) => (/^[\w-]{1,63}$/.test(key) || isTenantId(index) ? key : "…")));
}
