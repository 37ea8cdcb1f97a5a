import { createWeirDeliveryClient } from "../../sdk/deliveries.ts";
import {
  createWeirEventTypeClient,
  type EventType,
  formatEventTypeName,
  toApiJson,
} from "../../sdk/event-types.ts";
import { integer } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { connect, type ConnectionOptions, isTenant } from "../command/connection.ts";
import { excerpt, table } from "../command/layout.ts";
import {
  createHandle,
  defineGroup,
  EXIT_CODES,
  limitOption,
  readPages,
  withPlanOptions,
} from "../command/subcommand.ts";
import { writeText } from "../files/documents.ts";
import { escapeControls } from "../output/control-characters.ts";
import { openOutput } from "../output/output.ts";
import { formatCount, plural } from "../output/progress.ts";
import { generateAsyncApi } from "./asyncapi.ts";
import { type Context, listDescribed, pull, push } from "./catalogue.ts";
import { breaking, check, type CheckOptions } from "./check.ts";
import { type Definition, formatDefinition } from "./definition.ts";
import { readAndReport } from "./folder.ts";
import { rejectNonSchemas, requireUsableSchemas } from "./validate.ts";
import { whenNotBusy } from "./stored-events.ts";

interface DocumentOptions extends ConnectionOptions {
  readonly from?: string;
  readonly out?: string;
  readonly public?: true;
}

const FOLDER = "event-types";
const FOLDER_HELP = "the folder with a JSON or YAML file for each type";
const READ_SCOPE = "the scope events.read";

const handle = createHandle(
  (options): Context["client"] => ({
    ...createWeirEventTypeClient(options),
    ...createWeirDeliveryClient(options),
  }),
  toApiJson,
);

/** Defines `weir types` and its subcommands. */
export function define(command: WeirCommand): void {
  const add = defineGroup(
    command,
    "List event types, keep their schemas in files, and generate code from them. See docs/guides/event-types.md.",
  );

  handle(
    add(
      "list",
      "List the event types that have stored events or a description in the catalogue (the default)",
    )
      .argument("[text]", "only types that contain this text")
      .addOption(limitOption()),
    READ_SCOPE,
    list,
  );
  handle(
    add("infer", "Print a type's file with a schema that is inferred from its stored events").argument(
      "<type>",
      "the event type",
    ),
    READ_SCOPE,
    infer,
  );
  handle(
    add("pull", "Write the event types that the catalogue describes to a folder")
      .argument("[folder]", FOLDER_HELP, FOLDER)
      .option("--prune", "delete the files of types that are not described")
      .acceptYes(),
    READ_SCOPE,
    pull,
  );
  handle(
    withPlanOptions(
      add("push", "Save types in the catalogue, after showing the changes and what they affect")
        .argument("[path]", `${FOLDER_HELP}, or a module that exports the SDK's schemas`, FOLDER)
        .option("--prune", "remove the descriptions of types that have no file, unless a file is skipped"),
    ),
    "the scopes events.read and types.write",
    push,
    { 1: "not confirmed, a type changed in the meantime, or more deliveries to cancel than were confirmed" },
  );
  handle(
    withCheckOptions(add("check", "Check stored events against the schemas in files")),
    READ_SCOPE,
    (context: Context<CheckOptions>, paths: string[]) => check(context, paths.length > 0 ? paths : [FOLDER]),
    { 0: "every checked event matches", 1: "an event does not match, or a schema is too complex" },
  );
  handle(
    withCheckOptions(
      add(
        "breaking",
        "Compare local schemas with the schemas in the catalogue, and show what the changes would break",
      ),
    ),
    "the scope events.read, and subscriptions.read to name subscriptions",
    (context: Context<CheckOptions>, paths: string[]) =>
      breaking(context, paths.length > 0 ? paths : [FOLDER]),
    { 0: "no breaking change was found", 1: "a change is breaking, or its effect is unknown" },
  );
  withDocumentOptions(
    add("export", "Write the event types that the catalogue describes as an AsyncAPI 3 document"),
  )
    .option("--title <text>", "the document's title", "Events")
    .option("--api-version <text>", "the document's version", "1.0.0")
    .handler((options: DocumentOptions & { readonly title: string; readonly apiVersion: string }) =>
      writeDocument(options, (types) =>
        generateAsyncApi(types, { title: options.title, version: options.apiVersion }),
      ),
    );
  withDocumentOptions(add("generate", "Write TypeScript types for createWeirClient<Events>()")).handler(
    (options: DocumentOptions) =>
      // Loaded here because its libraries would slow down the other subcommands.
      writeDocument(options, async (types) => (await import("./typescript.ts")).generateTypeScript(types)),
  );
}

async function list(
  { client, options, print }: Context<ConnectionOptions & { readonly limit: number }>,
  query = "",
): Promise<void> {
  const { items, hasMore } = await readPages(options.limit, async (page) => {
    const { eventTypes, nextPageToken } = await client.eventTypes.listEventTypes({ query, ...page });
    return [eventTypes, nextPageToken];
  });
  const rows = items.map((each) => [
    each.type,
    isTenant(options) ? "-" : formatCount(Number(each.recentCount)),
    labelsOf(each),
    excerpt(each.description.split("\n")[0]!),
  ]);
  const ifEmpty = query === "" ? "No event types." : "No event type matches.";
  await print(items, table(["TYPE ", "LAST 7 DAYS", "LABELS ", "DESCRIPTION "], rows, ifEmpty));
  if (hasMore) process.stderr.write("There are more types. Raise --limit to see them.\n");
}

function labelsOf(type: EventType): string {
  return (["schema", "public", "deprecated"] as const).filter((label) => type[label]).join(", ");
}

async function infer({ client, print }: Context, type: string): Promise<void> {
  const name = formatEventTypeName(type);
  const { eventType } = await client.eventTypes.getEventType({ name });
  const response = await whenNotBusy(() => client.eventTypes.inferSchema({ name }));
  await print([response], escapeControls(formatDefinition({ ...eventType!, schema: response.schema })));
  process.stderr.write(`Inferred from ${plural(response.sampled, "event")}. Nothing was saved.\n`);
}

function withCheckOptions(command: WeirCommand): WeirCommand {
  return command
    .argument(
      "[paths...]",
      `event type files, folders of such files, or modules that export schemas (default: ${FOLDER})`,
    )
    .option("--type <type>", "the event type, if the file is a plain JSON Schema")
    .option("--filter <filter>", "only events that match, such as 'time > now-7d'")
    .option("--limit <n>", "stop once at least this many events of a type are checked", integer(1), 10_000);
}

function withDocumentOptions(command: WeirCommand): WeirCommand {
  return command
    .option("--from <folder>", "read the types from this folder or module, without contacting Weir")
    .option("--out <file>", "write to this file (default: standard output)")
    .option("--public", "only the public types")
    .connectionOptions(READ_SCOPE)
    .exitCodes({ 0: EXIT_CODES[0], 2: EXIT_CODES[2], 3: "the call failed, or the file cannot be written" });
}

async function writeDocument(
  options: DocumentOptions,
  generate: (definitions: readonly Definition[]) => string | Promise<string>,
): Promise<number> {
  const definitions = await readTypes(options);
  const text = escapeControls(await generate(definitions));
  if (options.out === undefined) await openOutput().write(text);
  else writeText(options.out, text);
  const target = options.out === undefined ? "" : ` to ${options.out}`;
  process.stderr.write(`Wrote ${plural(definitions.length, "type")}${target}.\n`);
  return 0;
}

async function readTypes(options: DocumentOptions): Promise<readonly Definition[]> {
  const isWanted = (each: Definition): boolean => each.public || !options.public;
  if (options.from === undefined)
    return (await listDescribed(connect(options, createWeirEventTypeClient).client)).filter(isWanted);
  const files = (await readAndReport([options.from])).files.filter(isWanted);
  await requireUsableSchemas(files);
  rejectNonSchemas(files);
  return files;
}
