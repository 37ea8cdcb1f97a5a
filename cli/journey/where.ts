import { InvalidArgumentError } from "commander";

import { createWeirClient, formatEventName, type LogPosition, weirErrorOf } from "../../sdk/index.ts";
import { timestamp } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { connect, type ConnectionOptions, isTenant } from "../command/connection.ts";
import { Code, hasCode } from "../command/failure.ts";
import { type Timestamp } from "../command/time.ts";
import { subscriptionName } from "../deliveries/subcommand.ts";
import { withoutControls } from "../output/control-characters.ts";
import { openOutput } from "../output/output.ts";
import { chainAsJson, describeChain, fetchChain } from "./chain.ts";
import { answerAsJson, describeAnswers, explainOne, explainOthers, MAX_EXPLAINED } from "./explain.ts";
import { describeJourney, journeyAsJson } from "./format.ts";

type Position = Pick<LogPosition, "topic" | "partition" | "offset">;

interface Options extends ConnectionOptions {
  readonly at?: Position;
  readonly time?: Timestamp;
  readonly subscription?: string;
  readonly json?: true;
}

/** Defines `weir where`. */
export function define(command: WeirCommand): void {
  command
    .description(
      "Show where an event is and how it got there: recorded in an outbox, accepted, stored, duplicate, dead-lettered, replayed, dismissed, skipped, expired or " +
        "in flight, and then its deliveries with their attempts. Responses and errors of endpoints are shown only with the " +
        `scope subscriptions.read. With that scope, it also says why up to ${MAX_EXPLAINED} subscriptions, of the event's tenant and your own, ` +
        "did not get the event. If the event has a cause or effects, the command then draws the chain of events, and says where the chain stopped.\n\n" +
        'On a terminal, each step is one line of text. Otherwise each step is a JSON line, such as {"time", "position", ' +
        '"accepted": {…}}, followed by any {"inFlight"}, {"truncated"}, {"unknown"}, {"otherTime"}, {"noDelivery"} and {"chain"} lines.',
    )
    .argument("<name|source>", "the event's name (events/{source}:{id}), or its source")
    .argument("[id]", "the event's id, if the first argument is its source")
    .option(
      "--at <position>",
      "TOPIC/PARTITION/OFFSET from the event's receipt; finds an event that has not been consumed yet",
      parsePosition,
    )
    .option(
      "--time <time>",
      "the event's time (RFC 3339, to the microsecond), if several events share the name",
      timestamp,
    )
    .option(
      "--subscription <id|name>",
      "explain only this subscription; a tenant's subscription is tenants/TENANT/subscriptions/ID",
    )
    .option("--json", "print JSON lines even on a terminal")
    .connectionOptions("the scope events.read")
    .exitCodes({
      0: "the event was found",
      1: "the event, or the subscription, was not found",
      2: "invalid arguments",
      3: "the lookup failed",
    })
    .handler(where);
}

async function where(options: Options, nameOrSource: string, id?: string): Promise<number> {
  const { at, time, subscription } = options;
  const name = id === undefined ? nameOrSource : formatEventName(nameOrSource, id);
  const { client } = connect(options, createWeirClient);
  const output = openOutput();
  try {
    const journey = await client.search.getEventJourney({
      name,
      ...(at && { position: at }),
      ...(time && { time }),
    });
    const isText = output.isTerminal && !options.json;
    await output.write(isText ? describeJourney(journey) : journeyAsJson(journey));
    const found = { name, time, journey };
    const { answers, note } =
      subscription === undefined
        ? await explainOthers(client, found, isTenant(options))
        : { answers: await explainOne(client, found, subscriptionName(subscription, {})), note: undefined };
    await output.write(isText ? describeAnswers(answers) : answers.map(answerAsJson).join(""));
    if (note !== undefined) process.stderr.write(`${withoutControls(note)}\n`);
    const chain = await fetchChain(client, found);
    if (chain !== undefined) await output.write(isText ? describeChain(chain) : chainAsJson(chain));
    return 0;
  } catch (error) {
    const weirError = weirErrorOf(error);
    if (weirError === undefined || !hasCode(weirError, Code.NotFound)) throw error;
    process.stderr.write(`${weirError.message}\n`);
    if (weirError.reason === "EVENT_NOT_FOUND" && at === undefined && !isTenant(options))
      process.stderr.write(
        "To look in the event log, add --at TOPIC/PARTITION/OFFSET with the position from the event's receipt.\n",
      );
    return 1;
  }
}

function parsePosition(text: string): Position {
  const [, topic, partition, offset] = /^(.+)\/(\d{1,10})\/(\d{1,19})$/.exec(text) ?? [];
  if (topic === undefined) throw new InvalidArgumentError("Use TOPIC/PARTITION/OFFSET.");
  return { topic, partition: Number(partition), offset: BigInt(offset!) };
}
