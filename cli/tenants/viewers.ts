import { durationFromMs } from "@bufbuild/protobuf/wkt";

import { createWeirTenantClient, toApiJson, type WeirTenantClient } from "../../sdk/tenants.ts";
import { duration, repeated } from "../command/arguments.ts";
import { type WeirCommand } from "../command/command.ts";
import { time } from "../command/layout.ts";
import { createHandle, EXIT_CODES, type SubcommandContext } from "../command/subcommand.ts";

interface TokenOptions {
  readonly type: string[];
  readonly filter: string;
  readonly ttl?: number;
}

const handle = createHandle(createWeirTenantClient, toApiJson);

/** Defines `weir viewers` and its subcommands. */
export function define(command: WeirCommand): void {
  command
    .description("Create and revoke viewer tokens that have no tenant. See docs/guides/viewer-tokens.md.")
    .helpCommand(false)
    .exitCodes(EXIT_CODES);
  handle(
    command
      .command("token")
      .description("Create a viewer token, and print it")
      .requiredOption(
        "--type <type>",
        "an event type that the token may read, or a prefix and *; can be repeated",
        repeated,
      )
      .requiredOption("--filter <filter>", "limit the token to the events that match this filter")
      .option("--ttl <duration>", "how long the token is valid, at most 1h (default: 15m)", duration),
    "the scope viewers.write, and events.read for the types",
    async ({ client, options, print }: SubcommandContext<WeirTenantClient, TokenOptions>) => {
      const response = await client.tenants.createViewerToken({
        types: options.type,
        filter: options.filter,
        ttl: options.ttl === undefined ? undefined : durationFromMs(options.ttl),
      });
      await print([response], `${response.secret}\n`);
      process.stderr.write(`It works until ${time(response.expireTime)}.\n`);
    },
  );
  handle(
    command.command("revoke-all").description("Revoke all viewer tokens that have no tenant").acceptYes(),
    "the scope viewers.write",
    async ({ client, print }) => {
      const response = await client.tenants.deleteViewerTokens({});
      await print(
        [response],
        "Ended all viewer tokens that have no tenant. Every server follows within a minute.\n",
      );
    },
  );
}
