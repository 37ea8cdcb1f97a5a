import { InvalidArgumentError } from "commander";

import { type DeliverySelection } from "../../sdk/deliveries.ts";
import { timestamp } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";

/** The options that {@link addSelectionOptions} adds. They have the names of the API's fields. */
export type SelectionOptions = Partial<Omit<DeliverySelection, "$typeName" | "$unknown">>;

/** Adds the options that select deliveries by their latest attempt, and unless `isUnfinished`, by when they finished. */
export function addSelectionOptions(command: WeirCommand, isUnfinished = false): WeirCommand {
  command
    .option(
      "--error <key>",
      "only deliveries with this error, by its key in weir deliveries summary",
      notEmpty,
    )
    .option(
      "--consumer <name>",
      "only deliveries last attempted by this pull consumer. The name may end in *",
      notEmpty,
    )
    .option(
      "--consumer-version <version>",
      "only deliveries last attempted by this version of a pull consumer",
      notEmpty,
    );
  if (isUnfinished) return command;
  return command
    .option(
      "--finished-since <time>",
      "only deliveries that finished since this time, however old their events are",
      timestamp,
    )
    .option("--finished-until <time>", "only deliveries that finished before this time", timestamp);
}

/** An unset shell variable must not select everything. */
function notEmpty(text: string): string {
  if (text === "") throw new InvalidArgumentError("The value is empty.");
  return text;
}

/** The selection for a request, or undefined if the options make none. */
export function selectionOf(options: SelectionOptions): SelectionOptions | undefined {
  const { error = "", consumer = "", consumerVersion = "", finishedSince, finishedUntil } = options;
  const selection = { error, consumer, consumerVersion, finishedSince, finishedUntil };
  return Object.values(selection).some(Boolean) ? selection : undefined;
}
