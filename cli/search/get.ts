import { createWeirClient, type Event, formatEventName, toPlainEvent, weirErrorOf } from "../../sdk/index.ts";
import { timestamp } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { connect, type ConnectionOptions } from "../command/connection.ts";
import { Code, hasCode } from "../command/failure.ts";
import { fields } from "../command/layout.ts";
import { formatTimestamp, type Timestamp } from "../command/time.ts";
import { withoutControls } from "../output/control-characters.ts";
import { toJsonLine } from "../output/event-json.ts";
import { openOutput } from "../output/output.ts";
import { plural } from "../output/progress.ts";
import { hidesText } from "./export-formats.ts";

interface Options extends ConnectionOptions {
  readonly time?: Timestamp;
  readonly json?: true;
}

/** Defines `weir get`. */
export function define(command: WeirCommand): void {
  command
    .description(
      "Show one stored event with its data.\n\nOn a terminal, prints its attributes and payload. Otherwise prints it as a JSON CloudEvent.",
    )
    .argument("<name|source>", "the event's name (events/{source}:{id}), or its source")
    .argument("[id]", "the event's id, if the first argument is its source")
    .option(
      "--time <time>",
      "the event's time (RFC 3339, to the microsecond), if several events share the name",
      timestamp,
    )
    .option("--json", "print JSON even on a terminal")
    .connectionOptions("the scope events.read")
    .exitCodes({
      0: "the event was found",
      1: "the event is not stored",
      2: "invalid arguments",
      3: "the lookup failed",
    })
    .handler(get);
}

async function get(options: Options, nameOrSource: string, id?: string): Promise<number> {
  const name = id === undefined ? nameOrSource : formatEventName(nameOrSource, id);
  const { client } = connect(options, createWeirClient);
  const output = openOutput();
  try {
    const { event, otherTimes } = await client.search.getEvent({
      name,
      ...(options.time && { time: options.time }),
    });
    const isJson = !output.isTerminal || options.json === true;
    const text = isJson ? toJsonLine(event!) : describeEvent(event!);
    await output.write(text);
    if (isJson && hidesText(event!, text))
      process.stderr.write(
        "The event has its text in data_base64, which keeps every byte. To read it, add: | jq -r .data_base64 | base64 -d\n",
      );
    if (isJson && event!.eraseTime !== undefined)
      process.stderr.write(`The event's content was erased at ${formatTimestamp(event!.eraseTime)}.\n`);
    for (const time of otherTimes)
      process.stderr.write(
        `Another event has the same name. To see it, add --time ${formatTimestamp(time)}\n`,
      );
    return 0;
  } catch (error) {
    if (!hasCode(weirErrorOf(error), Code.NotFound)) throw error;
    process.stderr.write(
      `The event is not stored, or this token may not read it. With the scope events.read, find out more with: weir where ${withoutControls(name)}\n`,
    );
    return 1;
  }
}

/** Formats an event's attributes, then its payload as the producer wrote it. */
export function describeEvent(event: Event): string {
  const { name, id, source, type, subject, time, datacontenttype, dataschema, extensions, receiveTime } =
    toPlainEvent(event);
  // A tenant is shown neither the position nor the sender.
  const sender = event.position === undefined ? "" : ` from ${event.principal || "an unknown sender"}`;
  const attributes = fields([
    ...Object.entries({ name, id, source, type, subject, time, datacontenttype, dataschema }),
    ...Object.entries(extensions),
    ["received", `${receiveTime}${sender}`],
    ["erased", event.eraseTime && formatTimestamp(event.eraseTime)],
  ]);
  const { data } = event.cloudEvent!;
  if (data.case === undefined) return attributes;
  if (data.case !== "textData")
    return `${attributes}\n${plural(event.dataSize!, "byte")} of binary data. Use --json to get the data.\n`;
  const lines = data.value.trimEnd().replaceAll("\t", "  ").split(/\r?\n/);
  return `${attributes}\n${lines.map(withoutControls).join("\n")}\n`;
}
