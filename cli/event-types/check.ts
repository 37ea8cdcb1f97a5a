import { whyNotASchema } from "../../json-schema/not-a-schema.ts";
import { type CheckEventsResponse, formatEventTypeName } from "../../sdk/event-types.ts";
import { toText } from "../command/layout.ts";
import { UsageError } from "../command/usage-error.ts";
import { invalidFile, readDocument } from "../files/documents.ts";
import { isObject } from "../files/exact-json.ts";
import { formatCount, plural } from "../output/progress.ts";
import { bundleSchema } from "./bundle.ts";
import { type Context, inFile } from "./catalogue.ts";
import { textOf } from "./definition.ts";
import { type DefinitionFile, readAndReport } from "./folder.ts";

/** The options of `weir types check`. */
export interface CheckOptions {
  readonly type?: string;
  readonly filter?: string;
  readonly limit: number;
}

type Subject = Pick<DefinitionFile, "path" | "type" | "schema">;

const MAX_EXAMPLES = 5;

/** Checks stored events against the schemas in files. Resolves with 1 if any event does not match, and otherwise 0. */
export async function check(context: Context<CheckOptions>, paths: readonly string[]): Promise<number> {
  const { type } = context.options;
  const subjects =
    type === undefined
      ? (await readAndReport(paths)).files
      : await Promise.all(paths.map((path) => readSchema(path, type)));
  if (subjects.every(({ schema }) => schema === ""))
    throw new UsageError(`There is no schema to check in ${paths.join(", ")}.`);
  for (const { path, schema } of subjects) {
    const problem = schema === "" ? undefined : whyNotASchema(JSON.parse(schema));
    if (problem !== undefined) throw invalidFile(path, [`schema: ${problem}`]);
  }
  let exitCode = 0;
  for (const subject of subjects) {
    if (subject.schema === "") {
      await context.print([], toText([`${subject.type}: skipped, because it has no schema.`]));
      continue;
    }
    const result = await inFile(subject.path, checkEvents(context, subject));
    await context.print([result], describeResult(subject.type, result));
    if (result.invalid > 0) exitCode = 1;
  }
  return exitCode;
}

async function readSchema(path: string, type: string): Promise<Subject> {
  const document = readDocument(path);
  // As a schema, a type's file would be read as unknown keywords, which every event matches.
  if (isObject(document) && "schema" in document)
    throw new UsageError(`${path} names its own type, so leave out --type.`);
  return { path, type, schema: textOf((await bundleSchema(document, path)).schema) };
}

/** Adds up calls until the limit is reached or no event is left. */
async function checkEvents(
  { client, options }: Context<CheckOptions>,
  { type, schema }: Subject,
): Promise<CheckEventsResponse> {
  const request = { name: formatEventTypeName(type), schema, filter: options.filter ?? "" };
  let total = await client.eventTypes.checkEvents(request);
  while (total.truncated && total.checked < options.limit) {
    const next = await client.eventTypes.checkEvents({ ...request, pageToken: total.nextPageToken });
    total = {
      ...next,
      checked: total.checked + next.checked,
      invalid: total.invalid + next.invalid,
      erased: total.erased + next.erased,
      examples: total.examples.length < MAX_EXAMPLES ? [...total.examples, ...next.examples] : total.examples,
    };
  }
  return total;
}

function describeResult(
  type: string,
  { checked, invalid, erased, examples, truncated }: CheckEventsResponse,
): string {
  const skipped = erased === 0 ? "" : ` Skipped ${plural(erased, "erased event")}.`;
  if (checked === 0) return toText([`${type}: no stored events to check.${skipped}`]);
  const events = `${truncated ? "the newest " : ""}${plural(checked, "event")}`;
  return toText([
    `${type}: checked ${events}, ${invalid === 0 ? "all valid" : `${formatCount(invalid)} invalid`}.${skipped}`,
    ...examples
      .slice(0, MAX_EXAMPLES)
      .flatMap(({ event, errors }) => [`  ${event}`, ...errors.map((error) => `    ${error}`)]),
  ]);
}
