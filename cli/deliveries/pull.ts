import { setTimeout as sleep } from "node:timers/promises";
import { Option } from "commander";

import { ReleaseDelivery } from "../../sdk/deliveries/errors.ts";
import { CLI_CONSUMER } from "../../sdk/deliveries/presence.ts";
import { type Event, weirErrorOf } from "../../sdk/index.ts";
import { integer } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { connectionNotices } from "../command/connection-notices.ts";
import { stopOnSignals } from "../command/stop.ts";
import { UsageError } from "../command/usage-error.ts";
import { toJsonLine } from "../output/event-json.ts";
import { openOutput, OutputError } from "../output/output.ts";
import { addTenantOption, type Context, handle, subscriptionName } from "./subcommand.ts";

interface Options {
  readonly limit: number;
  readonly follow?: true;
  readonly ack?: boolean;
}

/** Prints an event. Resolves with false if the reader did not take it. */
type Print = (event: Event) => Promise<boolean>;

/** Few enough to print within their lease, even for a slow reader. */
const BATCH = 10;
/** Even the lowest rate limit allows a delivery within this time. */
const RATE_WAIT = { seconds: 1n };

const acknowledges = (subscription: string): string =>
  `This acknowledges the events that it prints, so the consumers of ${subscription} will not get them. To look without that, use: weir deliveries list`;

/** Adds `weir deliveries pull`. */
export function definePull(parent: WeirCommand): void {
  const command = addTenantOption(parent.command("pull"))
    .description(
      "Print the due events of a pull subscription, one JSON CloudEvent per line, and acknowledge each once it is written",
    )
    .argument("<subscription>", "the subscription's id")
    .addOption(
      new Option("--limit <n>", "the maximum number of events to pull")
        .argParser(integer(1, 1_000_000))
        .default(10),
    )
    .addOption(new Option("--follow", "keep waiting for more events, until Ctrl-C").conflicts("limit"))
    .option(
      "--ack",
      "acknowledge also into a pipe, although its reader may stop before it has read every line",
    )
    .option("--no-ack", "let the leases expire instead, which counts as a failed attempt");
  handle(command, "the scope deliveries.pull", pull);
}

async function pull(context: Context<Options>, id: string): Promise<number> {
  using stop = stopOnSignals();
  const output = openOutput(stop.signal);
  const { ack, follow: follows } = context.options;
  if (follows && ack === false) throw new UsageError("--follow always acknowledges. Remove --no-ack.");
  if (output.isPipe && ack === undefined)
    throw new UsageError(
      `The output is a pipe, so events could be acknowledged that its reader never reads. Add --ack to accept that${follows ? "" : ", or --no-ack to let them be delivered again"}, or write to a file. To take only a few events, use --limit instead of head.`,
    );
  const signal = AbortSignal.any([stop.signal, output.closed]);
  const print: Print = async (event) => {
    try {
      return !signal.aborted && (await output.write(toJsonLine(event)));
    } catch (error) {
      stop.abort(error as OutputError);
      return false;
    }
  };
  await (follows ? follow : takeDue)(context, subscriptionName(id, context.options), print, signal);
  if (stop.signal.reason instanceof OutputError) throw stop.signal.reason;
  return output.end(0);
}

function follow(
  { client, url }: Context,
  subscription: string,
  print: Print,
  signal: AbortSignal,
): Promise<void> {
  process.stderr.write(`${acknowledges(subscription)}\n`);
  return client.consume(
    subscription,
    async (_, { message }) => {
      if (!(await print(message))) throw new ReleaseDelivery();
    },
    // The only error is that the output has ended, which ends the command.
    { name: CLI_CONSUMER, concurrency: BATCH, signal, onError() {}, ...connectionNotices(url) },
  );
}

async function takeDue(
  { client, options, url }: Context<Options>,
  subscription: string,
  print: Print,
  signal: AbortSignal,
): Promise<void> {
  const { onLost } = connectionNotices(url);
  /** Repeats a call that a tenant's limit rejected, after the time that the server names. */
  async function withinLimits<T>(call: () => Promise<T>): Promise<T> {
    for (;;) {
      try {
        return await call();
      } catch (error) {
        const failure = weirErrorOf(error);
        if (failure?.reason !== "TENANT_LIMIT" || failure.retryAfterMs === undefined || signal.aborted)
          throw error;
        onLost(failure);
        await sleep(failure.retryAfterMs, undefined, { signal }).catch(() => {});
      }
    }
  }

  let taken = 0;
  let hasAcknowledged = false;
  let wait = {};
  while (taken < options.limit && !signal.aborted) {
    const maxCount = Math.min(options.limit - taken, BATCH);
    const { deliveries, rateLimited } = await withinLimits(async () =>
      signal.aborted
        ? { deliveries: [], rateLimited: false }
        : await client.deliveries.pullDeliveries({ subscription, maxCount, wait }),
    );
    if (deliveries.length === 0 && !rateLimited) break;
    wait = deliveries.length === 0 ? RATE_WAIT : {};
    taken += deliveries.length;
    const [printed, left]: [string[], string[]] = [[], []];
    for (const { ackId, event } of deliveries) ((await print(event!)) ? printed : left).push(ackId);
    if (printed.length > 0 && options.ack !== false) {
      const { expiredAckIds } = await withinLimits(() =>
        client.deliveries.ackDeliveries({ subscription, ackIds: printed }),
      );
      if (!hasAcknowledged) process.stderr.write(`${acknowledges(subscription)}\n`);
      hasAcknowledged = true;
      if (expiredAckIds.length > 0)
        process.stderr.write(
          "Some leases expired while printing, so those events will be handed out again.\n",
        );
    }
    if (left.length > 0) await client.deliveries.releaseDeliveries({ subscription, ackIds: left });
  }
  if (taken === 0 && !signal.aborted)
    process.stderr.write(
      "No deliveries are due, or a limit holds them back. To wait for some, add --follow.\n",
    );
}
