import { InvalidArgumentError, Option } from "commander";

import { type DeliverySelection } from "../../sdk/deliveries.ts";
import { timestamp } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { type Timestamp } from "../command/time.ts";
import { UsageError } from "../command/usage-error.ts";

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

/** The options that {@link addCreationOptions} adds. */
export interface CreationOptions {
  readonly createdSince?: Timestamp;
  readonly createdUntil?: Timestamp;
}

/**
 * Adds the options that select deliveries by when they were created. It refuses `--since` and `--until`, with which the
 * command would look like a preview of `cancel` or `recover`, where they select other deliveries.
 */
export function addCreationOptions(command: WeirCommand): WeirCommand {
  return command
    .option(
      "--created-since <time>",
      "only deliveries created since this time, such as now-1h or an RFC 3339 time",
      timestamp,
    )
    .option("--created-until <time>", "only deliveries created before this time", timestamp)
    .addOption(refusedOption("since"))
    .addOption(refusedOption("until"));
}

function refusedOption(name: "since" | "until"): Option {
  return new Option(`--${name} <time>`).hideHelp().argParser(() => {
    throw new UsageError(
      `This command has no --${name}. Use --created-${name} to select by when a delivery was created. In cancel and recover, --${name} is the time of the event. To preview those, use their --dry-run, as in: weir deliveries cancel SUBSCRIPTION --${name} TIME --dry-run`,
    );
  });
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
