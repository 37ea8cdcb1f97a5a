import { readFile } from "node:fs/promises";
import { buffer } from "node:stream/consumers";

import { type ErasedItem, type Erasure, ErasureState, parseErasedItem, toApiJson } from "../../sdk/admin.ts";
import { type Context, handle } from "../command/admin.ts";
import { type WeirCommand } from "../command/command.ts";
import { jsonLine } from "../command/json.ts";
import { defineGroup, limitOption, readPages } from "../command/subcommand.ts";
import { decodeText } from "../command/text.ts";
import { UsageError } from "../command/usage-error.ts";
import { withoutControls } from "../output/control-characters.ts";
import { openOutput } from "../output/output.ts";
import { plural } from "../output/progress.ts";
import { ERASE_SCOPE, follow } from "./follow.ts";
import { describeErasure, describeErasures } from "./format.ts";

const NAME_HELP = "the erasure's name (erasures/{id}), or its id";
const ITEMS_PER_CALL = 1_000;

/** Defines `weir erasures` and its subcommands. */
export function define(command: WeirCommand): void {
  const add = defineGroup(
    command,
    "Follow erasures, and keep the list of what was erased. `weir erase` starts one. See docs/operating/erasure.md.",
  );
  const nameOf = (id: string): string => (/^\d+$/.test(id) ? `erasures/${id}` : id);

  handle(
    add("list", "List erasures, newest first (the default)").addOption(limitOption()),
    ERASE_SCOPE,
    list,
  );
  handle(
    add("get", "Show an erasure with its progress").argument("<erasure>", NAME_HELP),
    ERASE_SCOPE,
    async ({ client, print }, id: string) => {
      const { erasure } = await client.erasures.getErasure({ name: nameOf(id) });
      await print([erasure!], describeErasure(erasure!));
    },
  );
  handle(
    add("cancel", "Stop an erasure. The events that it has already found are still erased")
      .argument("<erasure>", NAME_HELP)
      .acceptYes(),
    ERASE_SCOPE,
    async ({ client, print }, id: string) => {
      const { erasure } = await client.erasures.cancelErasure({ name: nameOf(id) });
      await print([erasure!], describeErasure(erasure!));
    },
  );
  handle(
    add("export", "Print the list of erased events and dead letters, as JSON lines"),
    ERASE_SCOPE,
    exportList,
  );
  handle(
    add(
      "apply",
      "Erase everything in an exported list again, such as after a restore, and cancel its unfinished or failed deliveries",
    )
      .argument("<file>", "the output of `weir erasures export`, or - for standard input")
      .option("--yes", "erase, instead of only checking the file")
      .option("--reason <text>", "why, such as the name of the restored backup")
      .option("--no-wait", "return once the list is saved, such as before the workers start"),
    ERASE_SCOPE,
    apply,
  );
}

async function list({ client, options, print }: Context<{ readonly limit: number }>): Promise<void> {
  const { items, hasMore } = await readPages(options.limit, async (page) => {
    const { erasures, nextPageToken } = await client.erasures.listErasures(page);
    return [erasures, nextPageToken];
  });
  await print(items, describeErasures(items));
  if (hasMore) process.stderr.write("There are more erasures. Raise --limit to see them.\n");
}

async function exportList({ client }: Context): Promise<void> {
  const output = openOutput();
  let pageToken = "";
  do {
    const { items, nextPageToken } = await client.erasures.listErasedItems({ pageSize: 200, pageToken });
    if (!(await output.write(items.map((item) => jsonLine(toApiJson(item))).join("")))) return;
    pageToken = nextPageToken;
  } while (pageToken !== "");
}

async function apply(
  {
    client,
    options,
    print,
  }: Context<{ readonly yes?: true; readonly reason?: string; readonly wait: boolean }>,
  file: string,
): Promise<number> {
  const all = await readList(file);
  const batches = Array.from({ length: Math.ceil(all.length / ITEMS_PER_CALL) }, (_, index) =>
    all.slice(index * ITEMS_PER_CALL, (index + 1) * ITEMS_PER_CALL),
  );
  const send = async (dryRun: boolean): Promise<Erasure[]> => {
    const erasures: Erasure[] = [];
    for (const items of batches)
      erasures.push(
        (await client.erasures.applyErasedItems({ items, reason: options.reason ?? "", dryRun })).erasure!,
      );
    return erasures;
  };
  // Checks every batch before the first is erased.
  const planned = await send(true);
  if (!options.yes || all.length === 0) {
    await print(planned, `The list has ${plural(all.length, "item")}.\n`);
    if (all.length > 0)
      process.stderr.write("Nothing was changed. Add --yes to erase them. That cannot be undone.\n");
    return 0;
  }
  const ended: Erasure[] = [];
  for (const erasure of await send(false)) ended.push(options.wait ? await follow(client, erasure) : erasure);
  await print(ended, ended.map(describeErasure).join("\n"));
  return ended.some(({ state }) => state === ErasureState.CANCELLED) ? 1 : 0;
}

async function readList(file: string): Promise<readonly ErasedItem[]> {
  const content = await (file === "-" ? buffer(process.stdin) : readFile(file))
    .then(decodeText)
    .catch((error: Error) => {
      throw new UsageError(`Cannot read the list: ${withoutControls(error.message)}`);
    });
  return content.split("\n").flatMap((line, index) => {
    if (line.trim() === "") return [];
    const item = parseErasedItem(line.trim());
    if (item !== undefined) return item;
    throw new UsageError(`Line ${index + 1} is not a line of \`weir erasures export\`. Nothing was changed.`);
  });
}
