import { type CheckEventsResponse } from "../../sdk/event-types.ts";
import { jsonLine } from "../command/json.ts";
import { toText } from "../command/layout.ts";
import { UsageError } from "../command/usage-error.ts";
import { readDocument } from "../files/documents.ts";
import { isObject } from "../files/exact-json.ts";
import { openOutput } from "../output/output.ts";
import { formatCount, plural } from "../output/progress.ts";
import { bundleSchema } from "./bundle.ts";
import { type Context, inFile, listDescribed } from "./catalogue.ts";
import { textOf } from "./definition.ts";
import { readAndReport } from "./folder.ts";
import { createAssessor, type Subject } from "./impact.ts";
import { describeImpact } from "./report.ts";
import { checkEvents, MAX_EXAMPLES, type Selection } from "./stored-events.ts";
import { rejectNonSchemas, requireUsableSchemas } from "./validate.ts";

/** The options of `weir types check` and `weir types breaking`. */
export interface CheckOptions extends Selection {
  readonly type?: string;
}

/** Checks stored events against the schemas in files. Resolves with 1 if any event does not match, and otherwise 0. */
export async function check(context: Context<CheckOptions>, paths: readonly string[]): Promise<number> {
  const { client, options } = context;
  const subjects = await readSubjects(paths, options);
  const assess = createAssessor(client, await listDescribed(client), options);
  let exitCode = 0;
  for (const subject of subjects) {
    if (subject.schema === "") {
      await context.print([], toText([`${subject.type}: skipped, because it has no schema.`]));
      continue;
    }
    const result = await inFile(subject.path, checkEvents(client, subject, options));
    await context.print([result], describeResult(subject.type, result));
    if (result.invalid > 0) exitCode = 1;
    const impact = await assess(subject);
    const text = toText(describeImpact(impact));
    if (impact.findings.length > 0 && !options.json) await context.print([], text);
    else if (impact.verdict !== "safe") process.stderr.write(text);
  }
  return exitCode;
}

/** Compares schemas with those in the catalogue. Resolves with 1 if a change is breaking or may be, and otherwise 0. */
export async function breaking(
  { client, options }: Context<CheckOptions>,
  paths: readonly string[],
): Promise<number> {
  const subjects = await readSubjects(paths, options);
  await requireUsableSchemas(subjects);
  // Weir must see the filter even if there is no finding to count events for, so that an invalid one fails.
  if (options.filter)
    await checkEvents(client, { type: subjects[0]!.type, schema: "{}" }, { filter: options.filter });
  const assess = createAssessor(client, await listDescribed(client), options);
  let exitCode = 0;
  for (const subject of subjects) {
    const impact = await assess(subject);
    await openOutput().write(options.json ? jsonLine(impact) : toText(describeImpact(impact)));
    if (impact.verdict === "breaking" || impact.verdict === "unknown") exitCode = 1;
  }
  return exitCode;
}

async function readSubjects(paths: readonly string[], { type }: CheckOptions): Promise<readonly Subject[]> {
  const subjects =
    type === undefined
      ? (await readAndReport(paths)).files
      : await Promise.all(paths.map((path) => readSchema(path, type)));
  if (subjects.every(({ schema }) => schema === ""))
    throw new UsageError(`There is no schema to check in ${paths.join(", ")}.`);
  rejectNonSchemas(subjects);
  return subjects;
}

async function readSchema(path: string, type: string): Promise<Subject> {
  const document = readDocument(path);
  // As a schema, a type's file would be read as unknown keywords, which every event matches.
  if (isObject(document) && "schema" in document)
    throw new UsageError(`${path} names its own type, so leave out --type.`);
  return { path, type, schema: textOf((await bundleSchema(document, path)).schema) };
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
