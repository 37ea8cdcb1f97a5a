import { createWeirDeliveryClient, toApiJson, type WeirDeliveryClient } from "../../sdk/deliveries.ts";
import { type WeirCommand } from "../command/command.ts";
import { createHandle, type Handle, type SubcommandContext } from "../command/subcommand.ts";
import { UsageError } from "../command/usage-error.ts";
import { tenantName } from "../tenants/name.ts";

// What the subcommands of `weir subscriptions` and `weir deliveries` have in common.

/** The option that {@link addTenantOption} adds. */
export interface TenantOption {
  readonly tenant?: string | undefined;
}

/** What a subcommand runs with. */
export type Context<Options = object> = SubcommandContext<WeirDeliveryClient, Options & TenantOption>;

/** Defines a subcommand that calls the subscription and delivery services. */
export const handle: Handle<WeirDeliveryClient> = createHandle(createWeirDeliveryClient, toApiJson);

export const READ_SCOPE = "the scope subscriptions.read";
export const WRITE_SCOPE = "the scope subscriptions.write";
/** For calls that can expose more events. */
export const EXPOSE_SCOPES = "the scopes subscriptions.write and events.read";

/** For calls that wait for the endpoint, whose own timeout is at most a minute. */
export const ENDPOINT_CALL = { timeoutMs: 70_000 };

/** Adds --tenant to a command that takes a subscription's id, or with `canList`, lists those of an owner. */
export function addTenantOption(command: WeirCommand, canList = false): WeirCommand {
  const description = `work on this tenant's subscriptions${canList ? ", or on all tenants' subscriptions if the id is -" : ""} (default: the token's own subscriptions)`;
  return command.option("--tenant <id>", description);
}

/** Returns the resource name for a subscription's id or name. */
export function subscriptionName(idOrName: string, { tenant }: TenantOption): string {
  const wanted = tenant === undefined ? undefined : tenantName(tenant);
  const [, parent = wanted, id] =
    /^(?:(tenants\/[^/]*)\/(?=subscriptions\/))?(?:subscriptions\/)?(.*)$/s.exec(idOrName)!;
  if (wanted !== undefined && parent !== wanted)
    throw new UsageError(`${idOrName} is not a subscription of the tenant ${tenant}. Leave out --tenant.`);
  return `${parent === undefined ? "" : `${parent}/`}subscriptions/${id}`;
}

/** The `parent` of a request for a tenant's subscriptions, or "" for the token's own. */
export function parentOf({ tenant }: TenantOption): string {
  return tenant === undefined ? "" : tenantName(tenant);
}
