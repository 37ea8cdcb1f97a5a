import { createWeirAdminClient, toApiJson, type WeirAdminClient } from "../../sdk/admin.ts";
import { createHandle, type Handle, type SubcommandContext } from "./subcommand.ts";

/** What a subcommand that calls the admin services runs with. */
export type Context<Options = object> = SubcommandContext<WeirAdminClient, Options>;

/** Defines a subcommand that calls the admin services. */
export const handle: Handle<WeirAdminClient> = createHandle(createWeirAdminClient, toApiJson);

export const READ_SCOPE = "the scope admin.read";
export const WRITE_SCOPE = "the scope admin.write";
