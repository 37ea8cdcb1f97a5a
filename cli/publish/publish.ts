import { randomUUID } from "node:crypto";

import { withGivenTime } from "../../sdk/cloudevents/copied-key.ts";
import { fromNewEvent, withDerivedKey } from "../../sdk/cloudevents/plain-event.ts";
import {
  type CloudEvent,
  createWeirClient,
  type LogPosition,
  Stage,
  type WeirClient,
  weirErrorOf,
} from "../../sdk/index.ts";
import { repeated, timestamp } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { connect, type ConnectionOptions } from "../command/connection.ts";
import { Code, hasCode, reportFailure } from "../command/failure.ts";
import { formatPosition, nameOf } from "../command/layout.ts";
import { formatTimestamp, type Timestamp } from "../command/time.ts";
import { UsageError } from "../command/usage-error.ts";
import { jsonLine } from "../command/json.ts";
import { openOutput } from "../output/output.ts";

interface Options extends ConnectionOptions {
  readonly source: string;
  readonly type: string;
  readonly data?: string;
  readonly contentType?: string;
  readonly subject?: string;
  readonly id?: string;
  readonly time?: Timestamp;
  readonly idempotencyKey?: string;
  readonly ext?: readonly string[];
  readonly wait?: true;
  readonly json?: true;
}

/** After these, the event may be on the log. */
const UNCERTAIN_CODES = [Code.Unknown, Code.DeadlineExceeded, Code.Internal, Code.Unavailable];

/** Longer than the default of WEIR_PUBLISH_TIMEOUT, so that the server can say why it gave up. */
const PUBLISH_TIMEOUT_MS = 15_000;
const JOURNEY_TIMEOUT_MS = 5_000;

/** Defines `weir publish`. */
export function define(command: WeirCommand): void {
  command
    .description("Publish one event, and print its name. To publish many, use weir send.")
    .requiredOption("--source <source>", "where the event happened, such as /shop")
    .requiredOption("--type <type>", "what happened, such as com.acme.order.placed")
    .option("--data <text>", "the payload, which is kept byte for byte")
    .option("--content-type <type>", "the payload's media type (default: application/json)")
    .option("--subject <subject>", "what the event is about, such as an order's id")
    .option("--id <id>", "the event's id (default: a random UUID)")
    .option("--time <time>", "when the event happened: RFC 3339, or now-1h (default: now)", timestamp)
    .option(
      "--idempotency-key <key>",
      "make the command idempotent, and so safe to run again: events with the same source, tenant and key are stored once",
    )
    .option("--ext <name=value>", "an extension attribute, such as severitytext=WARN (repeatable)", repeated)
    .option("--wait", "wait until the event is stored and can be searched")
    .option("--json", "print the receipt as JSON")
    .connectionOptions("the scope events.write")
    .exitCodes({
      0: "the event was accepted",
      1: "the event was accepted, but with --wait it was not stored: it is delayed, a conflict or a dead letter",
      2: "invalid arguments or event",
      3: "publishing failed",
    })
    .handler(publish);
}

async function publish(options: Options): Promise<number> {
  const id = options.id ?? randomUUID();
  const time = options.time === undefined ? new Date().toISOString() : formatTimestamp(options.time);
  const event = eventOf(options, id, time);
  const { url, client } = connect(options, createWeirClient);
  try {
    const { receipt } = await client.ingest.createEvent(
      { event, ...(options.wait && { waitFor: Stage.STORED }) },
      { timeoutMs: PUBLISH_TIMEOUT_MS },
    );
    const { name, position, stage, deadLetter, firstEventTime } = receipt!;
    const { topic, partition, offset } = position!;
    const json = {
      name,
      time: firstEventTime === undefined ? time : formatTimestamp(firstEventTime),
      position: { topic, partition, offset: String(offset) },
      stage: `STAGE_${nameOf(Stage, stage).toUpperCase().replaceAll("-", "_")}`,
      ...(firstEventTime && { duplicate: true }),
    };
    await openOutput().write(options.json ? jsonLine(json) : `${name}\n`);
    if (firstEventTime !== undefined)
      process.stderr.write(
        "This is a duplicate of that event, which has the same idempotency key. It is not stored again.\n",
      );
    if (stage === Stage.DEAD_LETTERED) {
      process.stderr.write(
        `The event was not stored, and became the dead letter ${deadLetter}. To see why, run: weir where ${name}\n`,
      );
      return 1;
    }
    if (!options.wait || stage >= Stage.STORED) return 0;
    process.stderr.write(`${await explainNotStored(client, name, position!)}\n`);
    return 1;
  } catch (error) {
    const code = reportFailure(error, `weir publish at ${url}`);
    if (!("weiridempotencykey" in event.attributes) && hasCode(weirErrorOf(error), ...UNCERTAIN_CODES)) {
      const sameId = options.id === undefined ? `--id ${id} ` : "";
      process.stderr.write(`To retry without storing the event twice, add: ${sameId}--time ${time}\n`);
    }
    return code;
  }
}

/** The receipt does not tell a conflict from a delay, but the journey does. */
async function explainNotStored(client: WeirClient, name: string, position: LogPosition): Promise<string> {
  const where = `weir where ${name} --at ${formatPosition(position)}`;
  // The lookup needs the scope events.read, which a producer's token may lack.
  const journey = await client.search
    .getEventJourney({ name, position }, { timeoutMs: JOURNEY_TIMEOUT_MS })
    .catch(() => undefined);
  if (journey === undefined)
    return `The event is not stored: it is delayed, or conflicts with a stored event. To find out, run: ${where}`;
  const isConflict = journey.stations.some(
    ({ station, position: at }) =>
      station.case === "duplicate" &&
      station.value.differs &&
      at?.partition === position.partition &&
      at.offset === position.offset,
  );
  return isConflict
    ? `The event will never be stored: a stored event has the same source, id and time, or the same idempotency key, but different content. Use another id or key. For details, run: ${where}`
    : `The event is not stored yet. To follow it, run: ${where}`;
}

function eventOf(options: Options, id: string, time: string): CloudEvent {
  const { source, type, subject, data, contentType, idempotencyKey, ext = [] } = options;
  if (data !== undefined && contentType === undefined && !isJson(data))
    throw new UsageError("--data is not valid JSON. For other text, add --content-type text/plain.");
  const extensions = new Map<string, string>();
  for (const given of ext) {
    const [, name, value] = /^([a-z\d]+)=(.*)$/s.exec(given) ?? [];
    if (name === undefined)
      throw new UsageError("Write --ext NAME=VALUE, with a name of lower-case letters and digits.");
    if (extensions.has(name)) throw new UsageError(`The extension ${name} is given more than once.`);
    extensions.set(name, value!);
  }
  const keyed = withDerivedKey({
    source,
    type,
    subject,
    id: options.id,
    time: options.time === undefined ? undefined : time,
    idempotencyKey,
    extensions: Object.fromEntries(extensions),
  });
  const datacontenttype = contentType ?? (data === undefined ? undefined : "application/json");
  try {
    const event = fromNewEvent({ ...keyed, id, time, data, datacontenttype });
    return options.time === undefined ? event : withGivenTime(event);
  } catch (error) {
    throw new UsageError(`${(error as TypeError).message}.`);
  }
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}
