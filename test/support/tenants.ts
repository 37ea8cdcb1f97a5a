import { formatTenantName } from "../../sdk/tenants.ts";
import { type Clients, createClients } from "./server/clients.ts";
import { type Weir } from "./weir.ts";

/** The clients of a tenant, and the token that they send. */
export interface TenantClients extends Clients {
  readonly token: string;
  /** The token's resource name. */
  readonly tokenName: string;
}

/** Creates a token for a tenant, and clients that use it. */
export async function createTenantClients(
  weir: Pick<Weir, "baseUrl" | "token">,
  tenant: string,
  { readOnly = false }: { readonly readOnly?: boolean } = {},
): Promise<TenantClients> {
  const { tenants } = createClients(weir.baseUrl, await weir.token());
  const { secret, token } = await tenants.createTenantToken({ parent: formatTenantName(tenant), readOnly });
  return { ...createClients(weir.baseUrl, secret), token: secret, tokenName: token!.name };
}
