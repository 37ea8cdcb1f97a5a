import { durationFromMs } from "@bufbuild/protobuf/wkt";

import { createWeirAdminClient, toApiJson, type WeirAdminClient } from "../../sdk/admin.ts";
import { duration } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { confirm } from "../command/confirm.ts";
import { time } from "../command/layout.ts";
import {
  createHandle,
  defineGroup,
  limitOption,
  readPages,
  type SubcommandContext,
} from "../command/subcommand.ts";
import { UsageError } from "../command/usage-error.ts";
import { readVariable } from "../subscriptions/option-values.ts";
import {
  describeNextSteps,
  describeRejections,
  describeSource,
  describeSources,
  describeWarnings,
} from "./format.ts";
import { sourceId, sourceName } from "./name.ts";
import { addSettings, pathsOf, type Settings, toSource } from "./settings.ts";

type Context<Options = object> = SubcommandContext<WeirAdminClient["sources"], Options>;

const handle = createHandle((options) => createWeirAdminClient(options).sources, toApiJson);

const READ_SCOPE = "the scope sources.read";
/** For calls that decide who can publish. */
const ADMIT_SCOPES = "the scopes sources.write and events.write";

/** Defines `weir sources` and its subcommands. */
export function define(command: WeirCommand): void {
  defineGroup(
    command,
    "Manage sources, which receive the webhooks of Stripe, GitHub and others. See docs/guides/receiving-webhooks.md.",
  );
  const add = (name: string, description: string): WeirCommand =>
    command
      .command(name)
      .description(description)
      .argument("<id>", "the webhook source's id: lower-case letters, digits and hyphens");

  handle(command.command("list").description("List webhook sources by id (the default)"), READ_SCOPE, list);
  handle(
    addSettings(add("create", "Create a webhook source, and print the URL to give the provider")).option(
      "--secret-env <variable>",
      "the environment variable with the provider's secret or token. If the provider wants the URL first, " +
        "as Stripe does, leave this out and run rotate-secret afterwards",
    ),
    ADMIT_SCOPES,
    create,
  );
  handle(
    add("get", "Show a webhook source's settings, and the requests that it has accepted and rejected"),
    READ_SCOPE,
    get,
  );
  handle(
    addSettings(add("update", "Change the given settings, and keep the others")),
    "the scope sources.write, and events.write for anything but the description",
    update,
  );
  handle(
    add("rotate-secret", "Replace the secret with which requests are verified")
      .requiredOption("--secret-env <variable>", "the environment variable with the new secret")
      .option(
        "--overlap <duration>",
        "how long the old secret stays valid too, from 0 to 7d (default: 24h)",
        duration,
      ),
    ADMIT_SCOPES,
    rotateSecret,
  );
  handle(
    add("rejections", "List the latest rejected requests, with their likely cause").addOption(limitOption()),
    READ_SCOPE,
    listRejections,
  );
  handle(
    add("delete", "Delete a webhook source, and keep its events").option(
      "--yes",
      "do not ask for confirmation",
    ),
    "the scope sources.write",
    remove,
    { 1: "not found, or not confirmed" },
  );
}

async function list({ client, print }: Context): Promise<void> {
  const { items } = await readPages(Infinity, async (page) => {
    const { sources, nextPageToken } = await client.listSources(page);
    return [sources, nextPageToken];
  });
  await print(items, describeSources(items));
}

async function create(
  { client, options, print }: Context<Settings & { secretEnv?: string }>,
  id: string,
): Promise<void> {
  const { provider, secretEnv } = options;
  if (provider === undefined) throw new UsageError("Say who sends the webhooks, as in --provider stripe.");
  const { source, warnings } = await client.createSource({
    sourceId: sourceId(id),
    source: toSource(options),
    idFromBodyHash: options.idFromBodyHash ?? false,
    ...(secretEnv === undefined
      ? { withoutSecret: true }
      : { secret: readVariable(secretEnv, "--secret-env") }),
  });
  await print([source!], describeSource(source!));
  process.stderr.write(describeWarnings(warnings) + describeNextSteps(source!));
}

async function get({ client, print }: Context, id: string): Promise<void> {
  const { source } = await client.getSource({ name: sourceName(id) });
  const isSilent = !source!.health?.acceptedCount && !source!.health?.rejectedCount;
  const note = isSilent ? "No event or rejection so far. A new one appears within a few seconds.\n" : "";
  await print([source!], describeSource(source!) + note);
}

async function update({ client, options, print }: Context<Settings>, id: string): Promise<void> {
  const paths = pathsOf(options);
  if (paths.length === 0) throw new UsageError("Give at least one setting to change.");
  const { source: stored } = await client.getSource({ name: sourceName(id) });
  const { source } = await client.updateSource({
    source: { ...toSource(options, stored), name: stored!.name, etag: stored!.etag },
    updateMask: { paths },
    idFromBodyHash: options.idFromBodyHash ?? false,
  });
  await print([source!], describeSource(source!));
}

async function rotateSecret(
  { client, options, print }: Context<{ secretEnv: string; overlap?: number }>,
  id: string,
): Promise<void> {
  const { source, warnings } = await client.rotateSourceSecret({
    name: sourceName(id),
    secret: readVariable(options.secretEnv, "--secret-env"),
    overlap: options.overlap === undefined ? undefined : durationFromMs(options.overlap),
  });
  await print([source!], describeSource(source!));
  process.stderr.write(`${describeWarnings(warnings)}The new secret works now.\n`);
}

async function listRejections(
  { client, options, print }: Context<{ limit: number }>,
  id: string,
): Promise<void> {
  const { items, hasMore } = await readPages(options.limit, async (page) => {
    const { rejections, nextPageToken } = await client.listRejections({ parent: sourceName(id), ...page });
    return [rejections, nextPageToken];
  });
  await print(items, describeRejections(items));
  if (hasMore) process.stderr.write("There are more rejections. Raise --limit to see them.\n");
}

async function remove({ client, options, print }: Context<{ yes?: true }>, id: string): Promise<number> {
  const name = sourceName(id);
  if (!options.yes) {
    const { health } = (await client.getSource({ name })).source!;
    process.stderr.write(`This deletes ${name} and its rejections. The provider's requests then get 404.\n`);
    process.stderr.write(
      `Accepted requests: ${health?.acceptedCount ?? 0}. Last accepted: ${time(health?.lastAcceptTime) || "never"}.\n`,
    );
    if (!(await confirm(id))) return 1;
  }
  const { source } = await client.deleteSource({ name });
  await print([source!], `Deleted ${name}. Its events, and the subscriptions that forward them, stay.\n`);
  return 0;
}
