import { compareSchemas, type Comparison } from "../../lib/json-schema/compare/compare.ts";
import { type Finding } from "../../lib/json-schema/compare/finding.ts";
import { formatPath, isWithin, schemaRequiring } from "../../lib/json-schema/compare/path.ts";
import { type Subscription, type WeirDeliveryClient } from "../../sdk/deliveries.ts";
import { type WeirEventTypeClient } from "../../sdk/event-types.ts";
import { mayUseType, pathsInFilters, pathsInTemplates } from "../../lib/frontend/event-types/used-paths.ts";
import { tenantIdIn, weirErrorOf } from "../../sdk/index.ts";
import { readPages } from "../command/subcommand.ts";
import { type Definition } from "./definition.ts";
import { type DefinitionFile } from "./folder.ts";
import { checkEvents, type Selection } from "./stored-events.ts";

/** The services that `weir types` uses. */
export type TypesClient = WeirEventTypeClient & Pick<WeirDeliveryClient, "subscriptions">;

/** A type with the schema that is proposed for it. */
export type Subject = Pick<DefinitionFile, "path" | "type" | "schema"> & {
  readonly public?: boolean;
};

/** Some subscriptions. The operator's own are listed, and those of tenants are counted. */
export interface Subscriptions<Entry = string> {
  readonly own: readonly Entry[];
  readonly tenants: number;
}

/** A subscription that can get a type. */
export interface Receiver {
  readonly name: string;
  /** The names of the live consumers, if it is a pull subscription. */
  readonly consumers?: readonly string[];
  /** Its unfinished deliveries of all types. */
  readonly waiting: number;
  readonly waitingCapped: boolean;
}

/** A finding with what it touches. What could not be looked up is undefined. */
export interface AssessedFinding extends Omit<Finding, "path"> {
  readonly path: string;
  readonly filters: Subscriptions | undefined;
  readonly templates: Subscriptions | undefined;
  readonly events: { readonly checked: number; readonly matching: number } | undefined;
}

/** What a new schema would break. `weir types breaking --json` prints it, so its members must keep their names. */
export interface Impact {
  readonly type: string;
  readonly verdict: Finding["severity"] | "unchecked" | "safe";
  readonly findings: readonly AssessedFinding[];
  readonly subscriptions: Subscriptions<Receiver> | undefined;
  /** What could not be compared or looked up. */
  readonly notes: readonly string[];
}

/** Each count reads the recent events again. */
const MAX_COUNTED = 20;
const SEVERITIES = ["breaking", "unknown", "warning"] as const;

/**
 * Returns a function that compares a valid schema with the catalogue's, and looks up what the findings touch. A call that
 * fails only adds a note, because the findings stand without it.
 *
 * @param options.alwaysList also looks up the subscriptions of a type without findings.
 */
export function createAssessor(
  client: TypesClient,
  catalogue: readonly Definition[],
  options: Selection & { readonly alwaysList?: true },
): (subject: Subject) => Promise<Impact> {
  let own: Promise<Subscription[]> | undefined;
  let tenants: Promise<Subscription[]> | undefined;
  async function findReceivers(type: string, isPublic: boolean): Promise<readonly Subscription[]> {
    const all = [
      ...(await (own ??= listSubscriptions(client, ""))),
      ...(isPublic ? await (tenants ??= listSubscriptions(client, "tenants/-")) : []),
    ];
    return all.filter((each) => mayUseType(each, type));
  }

  async function countEvents(type: string, { path, values }: Finding): Promise<AssessedFinding["events"]> {
    const { checked, invalid } = await checkEvents(
      client,
      { type, schema: schemaRequiring(path, values) },
      options,
    );
    return { checked, matching: checked - invalid };
  }

  return async (subject) => {
    const { type } = subject;
    const current = catalogue.find((each) => each.type === type);
    const comparison = compareWith(current, subject);
    const notes = new Set(comparison.notes);
    const note =
      (action: string) =>
      (cause: unknown): undefined =>
        void notes.add(explainFailure(action, cause));

    const receivers =
      comparison.findings.length > 0 || options.alwaysList
        ? await findReceivers(type, Boolean(current?.public || subject.public)).catch(
            note("list the subscriptions"),
          )
        : undefined;
    const uses = receivers?.map((each) => ({
      name: each.name,
      filter: pathsInFilters(each, type),
      template: pathsInTemplates(each),
    }));
    if (uses?.some(({ filter }) => filter === undefined))
      notes.add("Could not parse every filter. Upgrade the CLI.");
    if (comparison.findings.length > MAX_COUNTED)
      notes.add(`Events were counted for ${MAX_COUNTED} findings only.`);

    const findings: AssessedFinding[] = [];
    for (const found of comparison.findings) {
      const usersOf = (part: "filter" | "template"): Subscriptions | undefined =>
        uses &&
        split(
          uses.filter((each) => each[part]?.some((used) => isWithin(used, found.path))),
          ({ name }) => name,
        );
      const events =
        findings.length < MAX_COUNTED
          ? await countEvents(type, found).catch(note("count recent events"))
          : undefined;
      const assessed = {
        ...found,
        path: formatPath(found.path),
        filters: usersOf("filter"),
        templates: usersOf("template"),
        events,
      };
      findings.push(escalateIfUsed(assessed));
    }
    findings.sort((a, b) => SEVERITIES.indexOf(a.severity) - SEVERITIES.indexOf(b.severity));
    const verdict = findings[0]?.severity ?? (comparison.notes.length > 0 ? "unchecked" : "safe");
    return {
      type,
      verdict,
      findings,
      subscriptions: receivers && split(receivers, toReceiver),
      notes: [...notes],
    };
  };
}

/** Says why a call to Weir failed. Any other error is thrown again. */
export function explainFailure(action: string, cause: unknown): string {
  const error = weirErrorOf(cause);
  if (error === undefined) throw cause;
  return `Could not ${action}: ${error.message}`;
}

function compareWith(current: Definition | undefined, { schema }: Subject): Comparison {
  if (!current?.schema)
    return { findings: [], notes: ["The catalogue has no schema of this type to compare with."] };
  if (schema === "") return { findings: [], notes: ["Its file has no schema to compare."] };
  return compareSchemas(current.schema, schema);
}

/** Makes a warning about a name that goes away breaking, if something is known to depend on that name. */
function escalateIfUsed(found: AssessedFinding): AssessedFinding {
  const { code, filters, templates, events } = found;
  const isUsed = [filters, templates].some(
    (users) => users !== undefined && users.own.length + users.tenants > 0,
  );
  const move = "Move the filters and templates that use it to another field before it goes away.";
  if (isUsed && code === "DEPRECATED_FIELD_REMOVED") return { ...found, severity: "breaking", remedy: move };
  if (isUsed && (code === "FIELD_REMOVED" || code === "PROTO_NAME_CHANGED"))
    return { ...found, severity: "breaking", remedy: `${found.remedy} ${move}` };
  return code === "PROTO_NAME_CHANGED" && events?.matching ? { ...found, severity: "breaking" } : found;
}

function split<T extends { readonly name: string }, Entry>(
  all: readonly T[],
  toEntry: (each: T) => Entry,
): Subscriptions<Entry> {
  const own = all.filter(({ name }) => !tenantIdIn(name));
  return { own: own.map(toEntry), tenants: all.length - own.length };
}

function toReceiver({ name, destination, health }: Subscription): Receiver {
  const { consumers, backlog, scheduled, backlogCapped, scheduledCapped } = health!;
  return {
    name,
    ...(destination.case === "pull" && { consumers: consumers.map((each) => each.name) }),
    waiting: Number(backlog + scheduled),
    waitingCapped: backlogCapped || scheduledCapped,
  };
}

/** Returns every subscription of a parent, such as "tenants/-". */
export async function listSubscriptions(client: TypesClient, parent: string): Promise<Subscription[]> {
  const { items } = await readPages(Infinity, async (page) => {
    const { subscriptions, nextPageToken } = await client.subscriptions.listSubscriptions({
      ...page,
      parent,
      includeExpectations: true,
    });
    return [subscriptions, nextPageToken];
  });
  return [...items];
}
