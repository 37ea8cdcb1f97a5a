import { createWeirDeliveryClient, toApiJson, type WeirDeliveryClient } from "../../sdk/deliveries.ts";
import { weirErrorOf } from "../../sdk/index.ts";
import { type WeirCommand } from "../command/command.ts";
import { connect, type ConnectionOptions } from "../command/connection.ts";
import { Code, hasCode, reportFailure } from "../command/failure.ts";
import { jsonLine } from "../command/json.ts";
import { openOutput } from "../output/output.ts";

// What the subcommands of `weir subscriptions` and `weir deliveries` have in common.

type Message = Parameters<typeof toApiJson>[0];

/** What a subcommand runs with. */
export interface Context<Options = object> {
  readonly client: WeirDeliveryClient;
  readonly options: Options & { readonly json?: true };
  /** Prints the text, or with --json one line for each message. */
  print(this: void, messages: readonly Message[], text: string): Promise<void>;
}

export const EXIT_CODES = {
  0: "done",
  1: "not found, or not possible in the current state",
  2: "invalid arguments",
  3: "the call failed",
};

export const READ_SCOPE = "the scope subscriptions.read";
export const WRITE_SCOPE = "the scope subscriptions.write";
/** For calls that can expose more events. */
export const EXPOSE_SCOPES = "the scopes subscriptions.write and events.read";

/** Adds --json, the connection options and the handler. `run` resolves with the exit code, or with nothing for 0. */
export function handle<Options, Args extends unknown[]>(
  command: WeirCommand,
  scopes: string,
  run: (context: Context<Options>, ...args: Args) => Promise<number | void>,
  exitCodes: Readonly<Record<number, string>> = {},
): void {
  command
    .option("--json", "print one line of JSON for each result, as the API returns it")
    .connectionOptions(scopes)
    .exitCodes({ ...EXIT_CODES, ...exitCodes })
    .handler(async (options: Context<Options>["options"] & ConnectionOptions, ...args: Args) => {
      const { url, client } = connect(options, createWeirDeliveryClient);
      const print: Context["print"] = async (messages, text) => {
        await openOutput().write(
          options.json ? messages.map((each) => jsonLine(toApiJson(each))).join("") : text,
        );
      };
      try {
        return (await run({ client, options, print }, ...args)) ?? 0;
      } catch (error) {
        const codes = [Code.NotFound, Code.AlreadyExists, Code.FailedPrecondition, Code.Aborted];
        if (!hasCode(weirErrorOf(error), ...codes)) throw error;
        reportFailure(error, `weir ${command.parent!.name()} ${command.name()} at ${url}`);
        return 1;
      }
    });
}

/** Returns the resource name for a subscription's id or name. */
export function subscriptionName(idOrName: string): string {
  return idOrName.includes("/") ? idOrName : `subscriptions/${idOrName}`;
}

const MAX_PAGE_SIZE = 200;

/** Reads pages until `limit` items have arrived. */
export async function readPages<Item>(
  limit: number,
  read: (page: { pageSize: number; pageToken: string }) => Promise<readonly [Item[], nextPageToken: string]>,
): Promise<{ readonly items: readonly Item[]; readonly hasMore: boolean }> {
  const items: Item[] = [];
  let pageToken = "";
  do {
    const [page, next] = await read({ pageSize: Math.min(limit - items.length, MAX_PAGE_SIZE), pageToken });
    items.push(...page);
    pageToken = next;
  } while (pageToken !== "" && items.length < limit);
  return { items, hasMore: pageToken !== "" };
}
