import { dropLimitOf, NO_DROP_LIMIT } from "../../lib/frontend/deliveries/drops.ts";
import { mayUseType } from "../../lib/frontend/event-types/used-paths.ts";
import { countCancelled, describeVisibilityChange } from "../../lib/frontend/event-types/visibility.ts";
import { type EventType, formatEventTypeName, type WeirEventTypeClient } from "../../sdk/event-types.ts";
import { weirErrorOf } from "../../sdk/index.ts";
import { Code, hasCode } from "../command/failure.ts";
import { excerpt, toText } from "../command/layout.ts";
import { type PlanOptions, readPages, runPlan, type SubcommandContext } from "../command/subcommand.ts";
import { UsageError } from "../command/usage-error.ts";
import { invalidFile } from "../files/documents.ts";
import { formatCount, plural } from "../output/progress.ts";
import { changedFields, type Definition, listChanges } from "./definition.ts";
import { type DefinitionFile, readAndReport, writeDefinitions } from "./folder.ts";
import { createAssessor, explainFailure, listSubscriptions, type TypesClient } from "./impact.ts";
import { isModule } from "./module.ts";
import { describeDetails } from "./report.ts";
import { checkEvents, whenNotBusy } from "./stored-events.ts";

/** What a subcommand of `weir types` runs with. */
export type Context<Options = object> = SubcommandContext<TypesClient, Options>;

/** The option of `pull` and `push` that removes what only the other side has. */
export interface PruneOptions {
  readonly prune?: true;
}

const MAX_LISTED_CHANGES = 40;

/** Returns every described type. */
export async function listDescribed({ eventTypes }: WeirEventTypeClient): Promise<readonly EventType[]> {
  const { items } = await readPages(Infinity, async (page) => {
    const response = await eventTypes.listEventTypes({ ...page, describedOnly: true });
    return [response.eventTypes, response.nextPageToken];
  });
  return items;
}

/** Writes the described types to a folder. */
export async function pull({ client, options, print }: Context<PruneOptions>, folder: string): Promise<void> {
  const described = await listDescribed(client);
  const { written, others } = await writeDefinitions(folder, described, options.prune === true);
  const lines = [
    ...written.map((path) => `Wrote ${path}`),
    ...others.map((path) =>
      options.prune ? `Deleted ${path}` : `Kept ${path}, which is not in the catalogue. --prune deletes it.`,
    ),
    described.length === 0
      ? "No type is described yet. `weir types infer TYPE` proposes a file for one."
      : `${plural(described.length, "described type")}, ${plural(written.length, "file")} written.`,
  ];
  await print(described, toText(lines));
}

/** Makes the catalogue agree with a folder or module, after Weir has validated every file and the user has seen the changes. */
export async function push(context: Context<PlanOptions & PruneOptions>, source: string): Promise<number> {
  const { client, options, print } = context;
  const { files: read, skipped } = await readAndReport([source]);
  const current = new Map((await listDescribed(client)).map((each) => [each.type, each]));
  // A module has only schemas, so each of its types keeps the rest of what the catalogue says.
  const files = isModule(source)
    ? read.map((file) => ({ ...file, ...current.get(file.type), schema: file.schema }))
    : read;
  const changed = files.filter((file) => {
    const before = current.get(file.type);
    return before === undefined || listChanges(before, file).length > 0;
  });
  const types = new Set(files.map(({ type }) => type));
  const others = [...current.values()].filter(({ type }) => !types.has(type));
  const removed = options.prune ? others : [];
  if (removed.length > 0 && skipped.length > 0)
    throw new UsageError(
      `Cannot prune, because ${plural(skipped.length, "skipped file")} may describe a type. Move what is skipped out of the folder, or leave out --prune. Nothing was changed.`,
    );

  /** For each type that becomes private, how many deliveries the push may cancel. */
  const dropLimits = new Map<string, number>();
  const update = async (
    { path, omitted: _omitted, ...definition }: DefinitionFile,
    validateOnly: boolean,
  ): Promise<EventType> => {
    const { type } = definition;
    const eventType = { ...definition, name: formatEventTypeName(type), etag: current.get(type)?.etag ?? "" };
    // Unlike "*", this leaves the fields of a newer server alone.
    const paths = ["description", "schema", "example", "public", "deprecated"];
    const request = {
      eventType,
      updateMask: { paths },
      validateOnly,
      createOnly: !current.has(type),
      maxDroppedDeliveries: dropLimits.get(type),
    };
    return (
      await inFile(
        isModule(path) ? `${type} in ${path}` : path,
        whenNotBusy(() => client.eventTypes.updateEventType(request)),
      )
    ).eventType!;
  };
  const planned: EventType[] = [];
  for (const file of changed) planned.push(await update(file, true));

  const assess = createAssessor(client, [...current.values()], { alwaysList: true });
  const impacts = new Map<string, readonly string[]>();
  for (const file of changed.filter((each) => hasNewSchema(current.get(each.type), each))) {
    const mismatches = await describeMismatches(client, file).catch((cause: unknown) =>
      explainFailure("check recent events", cause),
    );
    impacts.set(file.type, [mismatches, ...describeDetails(await assess(file))]);
  }

  let ofTenants: ReturnType<typeof listSubscriptions> | undefined;
  for (const { type, public: isPublic } of [
    ...changed,
    ...removed.map((each) => ({ ...each, public: false })),
  ]) {
    if (isPublic === (current.get(type)?.public ?? false)) continue;
    // Without the list, the consequences are still named, but not counted.
    const all = await (ofTenants ??= listSubscriptions(client, "tenants/-")).catch(() => undefined);
    const receivers = all?.filter((each) => mayUseType(each, type));
    const cancelled = isPublic
      ? undefined
      : await countCancelled(client.eventTypes, formatEventTypeName(type));
    if (cancelled !== undefined) dropLimits.set(type, options.yes ? NO_DROP_LIMIT : dropLimitOf(cancelled));
    impacts.set(type, [
      describeVisibilityChange(isPublic, receivers, cancelled),
      ...(impacts.get(type) ?? []),
    ]);
  }
  const impactOn = (type: string): string[] => (impacts.get(type) ?? []).map((line) => `  ${line}`);

  const isEmpty = changed.length + removed.length === 0;
  const text = toText([
    ...changed.flatMap((file) => [...describeChange(current.get(file.type), file), ...impactOn(file.type)]),
    ...removed.flatMap(({ type }) => [`Remove the description of ${type}`, ...impactOn(type)]),
    ...(isEmpty ? ["Nothing to change."] : []),
    ...(others.length > removed.length
      ? [
          `Keeping ${plural(others.length, "described type")} without a file. --prune removes their descriptions.`,
        ]
      : []),
  ]);
  const response = { $typeName: "weir.v1.ListEventTypesResponse", eventTypes: planned, nextPageToken: "" };
  return runPlan(context, { response, text, isEmpty }, "push", async () => {
    // Each step is reported as it is done, so that a failure shows how far the push came.
    for (const file of changed) await print([await update(file, false)], toText([`Saved ${file.type}`]));
    for (const { name, etag, type } of removed) {
      const deleted = await client.eventTypes.deleteEventType({
        name,
        etag,
        maxDroppedDeliveries: dropLimits.get(type),
      });
      await print([deleted], toText([`Removed the description of ${type}`]));
    }
  });
}

/** Waits for a call, and names the file in the error if Weir rejects what it has. */
export async function inFile<T>(path: string, call: Promise<T>): Promise<T> {
  try {
    return await call;
  } catch (cause) {
    const error = weirErrorOf(cause);
    const violations = error?.violations.filter(({ field }) => field !== "filter") ?? [];
    if (!hasCode(error, Code.InvalidArgument) || violations.length === 0) throw cause;
    const lines = violations.map(
      ({ field, description }) => `${field.replace("event_type.", "")}: ${description}`,
    );
    throw invalidFile(path, lines);
  }
}

async function describeMismatches(client: TypesClient, definition: Definition): Promise<string> {
  const { checked, invalid, examples } = await checkEvents(client, definition);
  if (checked === 0) return "No stored events to check.";
  const count = `${formatCount(invalid)} of ${plural(checked, "recent event")} would not match`;
  return invalid === 0 ? `${count}.` : `Warning: ${count}, such as at ${examples[0]?.errors[0]}`;
}

function hasNewSchema(before: Definition | undefined, after: Definition): boolean {
  return after.schema !== "" && (before === undefined || changedFields(before, after).includes("schema"));
}

function describeChange(before: Definition | undefined, after: Definition): readonly string[] {
  const blank = {
    type: after.type,
    description: "",
    schema: "",
    example: "",
    public: false,
    deprecated: false,
  };
  const changes = listChanges(before ?? blank, after).filter(
    (line) => before !== undefined || line.startsWith("+"),
  );
  const omitted = changes.length - MAX_LISTED_CHANGES;
  return [
    `${before === undefined ? "Describe" : "Change"} ${after.type}`,
    ...changes.slice(0, MAX_LISTED_CHANGES).map((line) => `  ${excerpt(line)}`),
    ...(omitted > 0 ? [`  and ${plural(omitted, "more line")}`] : []),
  ];
}
